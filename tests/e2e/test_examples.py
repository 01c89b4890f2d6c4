"""The examples of the shell, of migration and of search, typed as in the manual but for the addresses."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import redis

from e2e.migration.conftest import cluster, new, old
from e2e.migration.migrating import PATIENCE_SECONDS, fill, port_of
from e2e.test_shell import Terminal
from installed import require
from operations_page import SHELL, Step, steps
from real_redis import real_redis

pytestmark = pytest.mark.extra

__all__ = ["cluster", "new", "old"]

DOCS = Path(__file__).parents[2] / "docs"
SERVERS = "db1:7001,db2:7001,db3:7001"
PROMPT = "balsadb> "


def run(step: Step, cluster, directory: Path, old_address: str = "") -> list[str]:
    """Type a line in a directory, and return the lines that it prints."""
    line = step.command.replace(SERVERS, cluster.servers[0]).replace("old:6379", old_address)
    done = subprocess.run(
        [require("sh"), "-c", f'balsadb() {{ {shlex.quote(sys.executable)} -m balsadb "$@"; }}; {line}'],
        cwd=directory,
        env=os.environ | {"BALSADB_SERVERS": cluster.servers[0]},
        capture_output=True,
        text=True,
        timeout=PATIENCE_SECONDS,
    )
    assert done.returncode == 0, f"line {step.line}: {done.stderr}"
    return done.stdout.splitlines()


def test_the_page_of_the_shell(cluster, new, tmp_path):
    session, single, piped = steps(SHELL)
    assert session.command == f"balsadb shell --servers {SERVERS}"
    greeting, *lines = session.shown
    terminal = Terminal(cluster, tmp_path / "history")
    try:
        terminal.wait(re.sub(r"db\d:7001(, db\d:7001)*", cluster.servers[0], greeting))
        terminal.wait(PROMPT)
        for exchange in "\n".join(lines).split(PROMPT)[1:]:
            typed, *answer = exchange.splitlines()
            before = len(terminal.text)
            terminal.type(f"{typed}\r", "\r\n".join(answer))
            terminal.wait(PROMPT, terminal.text.index(answer[0], before))
    finally:
        terminal.close()
    assert run(single, cluster, tmp_path) == single.shown
    (tmp_path / "commands.txt").write_text("HINCRBY user:1 age 1\n")
    assert run(piped, cluster, tmp_path) == ["37"]


@pytest.mark.long
@pytest.mark.usefixtures("new")
def test_the_guide_to_search(cluster, tmp_path):
    commands = steps((DOCS / "search.md").read_text())
    assert commands
    for step in commands:
        assert run(step, cluster, tmp_path) == step.shown, step.command


def test_the_page_of_the_migration(cluster, old, new, tmp_path):
    importing, advice, exporting = steps((DOCS / "migration.md").read_text())
    refused = subprocess.run([sys.executable, "-m", *advice.command.split()], capture_output=True, text=True)
    assert (refused.returncode, refused.stderr.splitlines()) == (2, advice.shown)
    fill(old, 20)
    keys, address = sorted(old.keys()), f"127.0.0.1:{port_of(old)}"
    old.config_set("requirepass", "password")
    shown = re.sub(r"All [\d,]+", f"All {len(keys)}", importing.shown[-1]).replace("old:6379", address)
    assert run(importing, cluster, tmp_path, address)[-1] == shown
    back = tmp_path / "back"
    back.mkdir()
    run(exporting, cluster, back)
    with real_redis(back) as port, redis.Redis(port=port) as again:
        assert sorted(again.keys()) == keys
    new.flushall()
    (of_file,) = re.findall(r"`(balsadb import \S+\.rdb)`", (DOCS / "migration.md").read_text())
    run(Step(0, "", of_file), cluster, back)
    assert sorted(new.keys()) == keys
