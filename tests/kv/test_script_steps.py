"""A script's step count is a replicated format: it decides whether the script ends, and `os.clock` shows it.

`steps/level_3.txt` has the numbers of release 0.3.0. The numbers of a released level never change.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from balsadb.kv.commands.scripting import DIRECT
from balsadb.kv.features import TYPES

from .script_steps import measure_again


def golden(level: int) -> list[str]:
    return (Path(__file__).parent / "steps" / f"level_{level}.txt").read_text().splitlines()


@pytest.mark.slow
@pytest.mark.parametrize("level", [TYPES])
def test_scripts_take_the_steps_of_their_feature_level(level):
    assert measure_again(level, golden(level)) == golden(level)


@pytest.mark.parametrize("level", [TYPES])
def test_every_command_of_scripts_has_a_pinned_price(level):
    pinned = {line.split()[3].encode() for line in golden(level)}
    assert {command.name for command in DIRECT.values() if command.level <= level} <= pinned
