"""What type checkers know of the Clerk's methods, each of which is defined once for all."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from installed import require_package

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[2]
PROGRAM = """
from collections.abc import AsyncIterator, Awaitable, Iterator
from typing import Any, assert_type
from balsadb import BlockingClerk, Clerk, Job
from balsadb.client.batch import Batch

async def use(clerk: Clerk[str], plain: BlockingClerk) -> None:
    assert_type(await clerk.hget("h", "f"), str | None)
    assert_type(await clerk.hgetall("h"), dict[str, str])
    assert_type(clerk.sscan_iter("s"), AsyncIterator[str])
    assert_type(clerk.transaction().rpush("l", 1).get("k"), Batch[Awaitable[list[Any]]])
    assert_type(plain.blpop("q", timeout=1), tuple[bytes, bytes] | None)
    assert_type(plain.scan(), Iterator[bytes])
    assert_type(plain.pipeline().llen("l").run(), list[Any])
    async with clerk.lock("l") as lock:
        assert_type(await lock.locked(), bool)
    with plain.election("e") as election:
        assert_type(election.leader(), str | None)
    if job := await clerk.queue("q").get():
        assert_type(job.value, str)
    assert_type(plain.queue("q").get(timeout=1), Job[BlockingClerk, bytes] | None)
    with clerk.lock("l"):  # wrong
        plain.lock("l").acquire(wait=1)  # wrong
    plain.llen()  # wrong
    plain.lset("l", "first", 1)  # wrong
    plain.expire("k", 1, now=True)  # wrong
"""


def test_results_and_arguments_have_their_types(tmp_path):
    require_package("mypy")
    file = tmp_path / "program.py"
    file.write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--config-file", "pyproject.toml", str(file)]
    told = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=110).stdout
    wrong = [number for number, line in enumerate(PROGRAM.splitlines(), 1) if "# wrong" in line]
    assert [int(line) for line in re.findall(r"program\.py:(\d+): error", told)] == wrong, told
