"""The passwords of `default` follow their file, and no credential is ignored in silence."""

from __future__ import annotations

import os

import pytest

from balsadb.server.auth.credentials import warn_of_unused
from balsadb.server.auth.default_user import Passwords
from balsadb.server.config import make_config

NODE = {"id": 1, "data_dir": "data", "listen": "127.0.0.1:1", "cluster": "1=127.0.0.1:2"}


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "password"
    path.write_text("old\n")
    path.chmod(0o600)
    return path


def test_both_lines_are_valid_and_a_useless_file_changes_nothing(file, capsys):
    passwords = Passwords.of(make_config({**NODE, "password_file": str(file)}))

    def accepted():
        return [one for one in (b"old", b"new", b"") if passwords.accepts(one)]

    assert accepted() == [b"old"]
    file.write_bytes(b"\xef\xbb\xbfold\r\nnew\r\n")
    assert accepted() == [b"old", b"new"]
    file.write_text("")
    assert accepted() == [b"old", b"new"]
    assert "event=not-reloaded" in capsys.readouterr().err
    file.write_text("new")
    assert accepted() == [b"new"]


@pytest.mark.parametrize(
    ("given", "is_valid"),
    [
        (b"new\n", True),
        (b"new\r\n", True),
        (b"old\nnew", True),
        (b"\xef\xbb\xbfnew\r\n", True),
        (b"new ", False),
        (b"\n", False),
        (b"a\nb\nnew", False),
    ],
)
def test_a_program_may_send_the_whole_content_of_a_password_file(given, is_valid):
    assert Passwords(lambda: (b"new",)).accepts(given) is is_valid


def test_a_pipe_is_read_only_once():
    reading, writing = os.pipe()
    os.write(writing, b"secret")
    os.close(writing)
    config = make_config({**NODE, "password_file": f"/dev/fd/{reading}"})
    Passwords.of(config)  # as a named node does before it knows its id
    passwords = Passwords.of(config)
    passwords.reload()
    os.close(reading)
    assert passwords.accepts(b"secret")


def test_the_variable_is_the_password_unless_there_is_a_file(file, monkeypatch, capsys):
    monkeypatch.setenv("BALSADB_PASSWORD", "hunter2")
    monkeypatch.setenv("BALSADB_PEER_SECRET", "hunter3")
    for more, password in ({}, b"hunter2"), ({"password_file": str(file)}, b"old"):
        config = make_config({**NODE, "is_password_in_environment": True, **more})
        passwords = Passwords.of(config)
        assert passwords.valid == (password,)
        warn_of_unused(config, passwords)
        log = capsys.readouterr().err
        assert ("BALSADB_PASSWORD is not used" in log) == bool(more)
        assert "BALSADB_PEER_SECRET is no setting" in log
        assert "hunter" not in log + repr(config)
