"""The history file of `balsadb shell`."""

from balsadb.cli.shell import prompt


def test_commands_are_stored_but_neither_blank_lines_nor_passwords(tmp_path, monkeypatch):
    monkeypatch.setenv("BALSADB_HISTORY", str(tmp_path / "history"))
    history = prompt._history()
    for line in ("GET a", "   ", "auth secret"):
        history.store_string(line)
    assert list(history.load_history_strings()) == ["GET a"]
