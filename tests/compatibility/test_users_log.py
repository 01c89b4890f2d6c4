"""Rule 5 of docs/compatibility.md, for users and sessions: all versions make the same of the same log."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from balsadb.kv.apply.permissions import BEFORE_TYPES
from compatibility.users_log import SEEDS, Log, table

RELEASED = json.loads((Path(__file__).parent / "users.json").read_text())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_log_of_the_first_release_with_users_gives_the_same_state(seed):
    """Older nodes make such entries until all are upgraded, and run them beside this version."""
    assert Log(seed).run() == RELEASED["logs"][seed]


def test_rights_are_decided_by_the_table_of_that_release():
    """And until all members are upgraded there are no rights to anything else."""
    now = table()
    assert {name: now[name] for name in RELEASED["table"]} == RELEASED["table"]
    assert {name for name, text in RELEASED["table"].items() if ";" in text} == {
        name.decode() for name in BEFORE_TYPES
    }
