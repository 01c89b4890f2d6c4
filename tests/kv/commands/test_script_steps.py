"""A script's step count is a replicated format: it decides whether the script ends, and `os.clock` shows it.

`steps/level_3.txt` has the numbers of release 0.3.0, `steps/level_4.txt` those of 0.4.0, and
`steps/level_5.txt` those of the commands that 0.5.0 has added. The numbers of a released level never change.
Level 5 also has those of level 4, and runs the two commands that it refused. Later levels have those of 5,
except in the commands of search: `steps/level_6.txt` has the numbers of 0.6.0 for the cases of level 5.
`steps/level_8.txt` has the cases that level 8 has changed.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from balsadb.kv.commands.scripting import DIRECT
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.types import btree
from kv.old_batches import LEVELS
from kv.script_steps import Meter, measure_again

STEPS = Path(__file__).parents[1] / "steps"


def golden(level: int) -> list[str]:
    lines = (STEPS / f"level_{min(level, 4)}.txt").read_text().splitlines()
    changed = (STEPS / "level_8.txt").read_text().splitlines() if level >= 8 else []
    by_case = {line.split(maxsplit=3)[3]: line for line in changed}
    return [by_case.get(line.split(maxsplit=3)[3], line) for line in lines]


def added(level: int) -> list[str]:
    """Return the lines of the commands that level 5 has added."""
    return (STEPS / f"level_{min(level, 6)}.txt").read_text().splitlines()


@pytest.mark.slow
@pytest.mark.parametrize("level", range(5, NEWEST + 1))
def test_documents_and_searches_take_their_steps(level):
    assert measure_again(level, added(level)) == added(level)


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
def test_scripts_take_the_steps_of_their_feature_level(level):
    pairs = zip(measure_again(level, golden(level)), golden(level), strict=True)
    changed = [line for line, was in pairs if line != was]
    assert [line for line in changed if level <= 4 or not re.search(" (SCRIPT|FUNCTION) ", line)] == []


@pytest.mark.parametrize("level", LEVELS)
def test_every_command_of_scripts_has_a_pinned_price(level):
    pinned = {line.split()[3].encode() for line in golden(level) + added(5)}
    assert {command.name for command in DIRECT.values() if command.level <= level} <= pinned


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.patches
@pytest.mark.parametrize(
    ("leaf", "branch", "size"), [(23, 17, 3_000), pytest.param(500, 300, 100_000, marks=pytest.mark.long)]
)
def test_the_size_of_pages_changes_nothing_at_level_4(monkeypatch, leaf, branch, size):
    for name, value in ("LEAF_ITEMS", leaf), ("BRANCH_ITEMS", branch), ("NODE_BYTES", size):
        monkeypatch.setattr(btree, name, value)
    assert measure_again(4, golden(4)) == golden(4)
    ranges = [line for line in golden(3) if "LRANGE" in line]
    assert measure_again(3, ranges) != ranges


def test_a_command_with_the_same_reply_has_the_same_price_on_keys_of_any_size():
    prices: dict[tuple[str, str], set[str]] = {}
    for line in golden(4):
        price, _, reply, case = line.split(maxsplit=3)
        prices.setdefault((case.replace("+", ""), reply), set()).add(price)
    assert len(prices) < len(golden(4)) - 100
    assert {case: found for case, found in prices.items() if len(found) > 1} == {}


@pytest.fixture(scope="module")
def meter() -> Meter:
    meter = Meter(4)
    meter.run([b"CONFIG.SET", b"script-max-steps", b"4000000"])
    return meter


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "LPOS list++ none",
        "LREM list++ 0 none",
        pytest.param("BITCOUNT string++", marks=pytest.mark.long),
        pytest.param("SINTERCARD 2 set++ set++", marks=pytest.mark.long),
        "PFCOUNT sketch",
    ],
)
def test_a_loop_of_commands_with_a_small_reply_and_much_work_ends(meter, command):
    source = b"while true do pcall(redis.pcall, unpack(ARGV)) end"
    [reply] = meter.run([b"EVAL", source, b"0", *command.encode().split()])
    assert reply.text.startswith(
        b"ERR script ended because its commands looked at more than 1000000 elements"
    )
