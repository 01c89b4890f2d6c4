"""The steps of a pattern search are a replicated format. These numbers are those of release 0.3.0."""

from __future__ import annotations

import pytest

from balsadb.lua import Script
from lua.scripts import Commands

SOURCE = b"local s = ARGV[1]:rep(ARGV[2]) local n = select(2, s:gsub(ARGV[3], '')) return n"


def steps(text: bytes, times: int, pattern: bytes) -> int:
    script = Script(SOURCE)
    script.run(Commands(), [], [text, b"%d" % times, pattern])
    return script.steps


@pytest.mark.parametrize(
    ("text", "times", "pattern", "expected"),
    [
        (b"ab, 12;", 3, b"%d+", 595),
        (b"ab, 12;", 3, b"(%d%d);", 469),
        (b"ab, 12;", 3, b"(, )", 445),
        (b"ab, 12;", 3, b"%d*", 659),
        (b"ab, 12;", 3, b"b?.-;", 415),
        (b"a", 70_000, b"b+", 1_408_934),
        (b"a", 70_000, b"^a+b", 218_954),
        (b"a", 70_000, b"^%bab", 78_966),
    ],
)
def test_skipped_positions_and_long_runs_cost_what_they_always_did(text, times, pattern, expected):
    assert steps(text, times, pattern) == expected
