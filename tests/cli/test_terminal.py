"""What the command line writes to a terminal, and completes there."""

import contextlib
import os
import pty
import subprocess
import sys

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from balsadb import BlockingClerk
from balsadb.cli.main import app
from balsadb.cli.shell.conversation import Conversation
from balsadb.cli.shell.prompt import _Prompt
from balsadb.client.tools.contact import Contact
from balsadb.testing import LocalCluster

pytestmark = [pytest.mark.slow, pytest.mark.extra]
TITLE = b"\x1b]0;title\x07"


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=1) as cluster, BlockingClerk(cluster.servers) as clerk:
        clerk.mput(
            {"steers": TITLE, "text": "grüße\tan alle", **{f"a{number}": "" for number in range(3_000)}}
        )
        yield cluster


def on_terminal(command):
    screen, terminal = pty.openpty()
    subprocess.run(command, stdout=terminal, check=True, timeout=60)
    os.close(terminal)
    with open(screen, "rb", buffering=0) as shown:
        return shown.read(4096).rstrip()


@pytest.mark.parametrize("words", [["get"], ["shell", "GET"]])
def test_a_value_is_quoted_for_a_terminal_and_raw_in_a_pipe(cluster, words):
    command = [sys.executable, "-m", "balsadb", words[0], "--servers", cluster.servers[0], *words[1:]]
    assert on_terminal([*command, "steers"]) == rb'"\x1b]0;title\a"'
    assert subprocess.run([*command, "steers"], capture_output=True, timeout=60).stdout == TITLE + b"\n"
    assert "grüße" in on_terminal([*command, "text"]).decode()


def test_tab_completes_a_key_behind_thousands_of_others(cluster):
    with contextlib.closing(Conversation(Contact(cluster.servers[0]), 10, 0)) as conversation:
        assert _Prompt(conversation)._find_keys(b"te") == [b"text"]
        assert conversation.look([b"SCAN", b"0", b"MATCH", b"st*"]) == [b"0", [b"steers"]]


def test_help_names_what_each_flag_takes():
    def paths(command, path):
        for name, inner in getattr(command, "commands", {}).items():
            yield [*path, name]
            yield from paths(inner, [*path, name])

    helps = [CliRunner().invoke(app, [*path, "--help"]).output for path in paths(get_command(app), [])]
    assert [line for text in helps for line in text.splitlines() if " range>" in line] == []
