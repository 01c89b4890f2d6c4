"""`balsadb shell` with a cluster: piped commands, a terminal, and a leader that dies."""

from __future__ import annotations

import os
import pty
import subprocess
import sys
import time
from contextlib import suppress

import pytest

from balsadb import BlockingClerk
from balsadb.cli.main import app
from balsadb.testing import LocalCluster

pytestmark = pytest.mark.extra

PATIENCE_SECONDS = 30.0


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster() as cluster:
        yield cluster


@pytest.fixture(scope="module")
def alone():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


def start(cluster, *arguments, **options):
    """Start a shell that knows one server, and has to find the others."""
    command = [sys.executable, "-m", "balsadb", "shell", "--servers", cluster.running[0].client_address]
    return subprocess.Popen([*command, *arguments], **options)


def say(cluster, text, *arguments):
    shell = start(cluster, *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    output, _ = shell.communicate(text, timeout=PATIENCE_SECONDS)
    return output, shell.returncode


def test_piped_commands_answer_as_in_redis_cli(cluster):
    script = b'SET k "a b"\r\nGET k\nRPUSH l 1 2\n\nLRANGE l 0 -1\nINCR k\nGET \'open\nSELECT 1\nGET k\n'
    output, status = say(cluster, script)
    assert output.splitlines() == [
        b"OK",
        b"a b",
        b"2",
        b"1",
        b"2",
        b"ERR value is not an integer or out of range",
        b"ERR a quote is not closed, or something follows a closing quote",
        b"OK",
        b"",
    ]
    assert status == 0
    assert say(cluster, b"INCR k\n", "-e")[1] == 1
    assert say(cluster, b"", "GETRANGE", "k", "-1", "-1") == (b"b\n", 0)


def test_a_transaction_runs_as_a_whole_or_not_at_all(cluster):
    assert say(cluster, b"MULTI\nINCR n\nINCR n\nEXEC\n")[0].split() == [
        b"OK",
        b"QUEUED",
        b"QUEUED",
        b"1",
        b"2",
    ]
    output, _ = say(cluster, b"MULTI\nINCR n\nNONSENSE\nEXEC\nGET n\nMULTI\nINCR n\nDISCARD\nGET n\n")
    assert b"EXECABORT" in output
    assert output.splitlines()[-1] == b"2"


def test_a_watched_key_that_changes_keeps_exec_from_running(cluster):
    shell = start(cluster, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    shell.stdin.write(b"WATCH w\n")
    shell.stdin.flush()
    assert shell.stdout.readline() == b"OK\n"
    with BlockingClerk(cluster.servers) as clerk:
        clerk.put("w", "changed")
    output, _ = shell.communicate(b"MULTI\nSET w mine\nEXEC\nGET w\n", timeout=PATIENCE_SECONDS)
    assert output.splitlines()[-2:] == [b"", b"changed"]


def test_a_refusal_in_a_watched_transaction_ends_it(cluster):
    output, _ = say(cluster, b"WATCH w\nMULTI\nCLIENT SETNAME a\nEXEC\nCLIENT GETNAME\n")
    assert output.splitlines()[-2].startswith(b"ERR")
    assert output.splitlines()[-1] == b"", "it was queued"


def test_a_user_with_few_rights_has_a_shell(cluster, tmp_path):
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    with BlockingClerk(cluster.servers) as clerk:
        clerk.execute("ACL", "SETUSER", "reader", "on", ">secret", "~a*", "+get", "+client|id")
        clerk.put("a", "1")
    login = "--user", "reader", "--password-file", str(tmp_path / "password")
    output, _ = say(cluster, b"\xef\xbb\xbfGET a\r\nGET b\r\nCLIENT ID\r\n", *login)
    first, second, third = output.splitlines()
    assert first == b"1"
    assert second.startswith(b"NOPERM")
    assert int(third) > 0


class Terminal:
    """A shell at a terminal."""

    def __init__(self, cluster, history, kind="dumb"):
        ours, theirs = pty.openpty()
        environment = os.environ | {"TERM": kind, "BALSADB_HISTORY": str(history)}
        self.shell = start(cluster, stdin=theirs, stdout=theirs, stderr=theirs, env=environment)
        os.close(theirs)
        os.set_blocking(ours, False)
        self._file, self.text = ours, ""

    def type(self, text, awaited):
        """Type something and wait until the terminal shows what is awaited."""
        before = len(self.text)
        os.write(self._file, text.encode())
        self.wait(awaited, before)

    def wait(self, awaited, before=0):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while awaited not in self.text[before:]:
            assert time.monotonic() < deadline, f"{awaited!r} does not come: {self.text[before:]!r}"
            try:
                self.text += os.read(self._file, 65_536).decode(errors="replace")
            except BlockingIOError:
                time.sleep(0.02)

    def close(self):
        """Press Ctrl-D until the shell ends: one is lost that comes before the prompt reads single keys."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.shell.poll() is None and time.monotonic() < deadline:
            with suppress(OSError):  # it has just ended
                os.write(self._file, b"\x04")
            time.sleep(0.2)
        self.shell.kill()
        os.close(self._file)
        return self.shell.wait()


@pytest.mark.long
def test_watched_values_are_shown_anew_when_they_change(cluster, tmp_path):
    terminal = Terminal(cluster, tmp_path / "history", "xterm")
    try:
        terminal.wait("\x1b[6n")  # the line below the prompt is drawn when the cursor's row is known
        terminal.type("\x1b[2;1R", "Ctrl-D")
        with BlockingClerk(cluster.servers) as clerk:
            clerk.put("seen", "first")
            terminal.type("WATCH seen\r", "\x1b[6n")
            terminal.type("\x1b[4;1R", "first")
            clerk.put("seen", "LATER")
            terminal.wait("LATER")
    finally:
        terminal.close()


def test_a_prompt_outlives_the_leader(cluster, tmp_path):
    terminal = Terminal(cluster, tmp_path / "history")
    terminal.wait("balsadb> ")
    terminal.type("HSET user name Ada\r", "(integer) 1")
    terminal.type("HGETALL user\r", "name   Ada")
    leader = cluster.wait_leader()
    cluster.kill(leader)
    try:
        terminal.type("RPUSH jobs one\r", "(integer) 1")
        terminal.type("AUTH secret\r", "(error)")
    finally:
        cluster.start(leader)
        cluster.wait_ready()
    assert terminal.close() == 0
    kept = (tmp_path / "history").read_text()
    assert "RPUSH jobs one" in kept
    assert "secret" not in kept
    assert (tmp_path / "history").stat().st_mode & 0o077 == 0


@pytest.mark.long
@pytest.mark.parametrize(
    ("flags", "variable", "path", "database"),
    [(["--db", "3"], "4", "/5", 3), ([], "4", "/5", 4), ([], "", "/5", 5), (["-n", "0"], "", "/5", 0)],
)
def test_the_shell_and_single_commands_choose_the_same_database(
    alone, monkeypatch, capsysbinary, flags, variable, path, database
):
    monkeypatch.setenv("BALSADB_DB", variable)

    def says(command, *words):
        app(
            [command, "--servers", f"redis://{alone.servers[0]}{path}", *flags, *words],
            standalone_mode=False,
        )
        return capsysbinary.readouterr().out

    with BlockingClerk(alone.servers, db=database) as clerk:
        says("put", "chosen", "a")
        says("append", "chosen", "b")
        assert clerk.get("chosen") == b"ab"
        assert says("get", "chosen") == says("shell", "GET", "chosen") == b"ab\n"
        assert says("del", "chosen") == b"1\n"
