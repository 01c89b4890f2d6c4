"""The page on bad inputs has a row for each of them, and the tests that it names are there."""

from __future__ import annotations

import re
import tracemalloc
from pathlib import Path

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.rdb.payload import seal, write_length
from balsadb.protocol.limits import CURRENT, LEGACY
from kv.conftest import Fed

TESTS = Path(__file__).parent
PAGE = TESTS.parent / "docs" / "architecture" / "bad-inputs.md"
INPUTS = 53
ELSEWHERE = {21, 22, 26}
"""Rows about passwords and TLS, which have tests of their own."""
RUN_BYTES = 264
"""What three bytes of LZF become at most."""


def rows() -> dict[int, list[str]]:
    """The tests of each row."""
    found = {}
    for line in PAGE.read_text().splitlines():
        if match := re.match(r"\| (\d+) \|", line):
            found[int(match[1])] = re.findall(r"`([\w/]+\.py::\w+)`", line)
    return found


def test_every_input_has_a_row_with_a_test():
    found = rows()
    assert sorted(found) == list(range(1, INPUTS + 1))
    assert {number for number, names in found.items() if not names} <= ELSEWHERE


@pytest.mark.parametrize("name", sorted({name for names in rows().values() for name in names}))
def test_a_test_that_the_page_names_is_there(name):
    path, _, function = name.partition("::")
    text = (TESTS / path).read_text()
    assert re.search(rf"^(async )?def {function}\(", text, re.MULTILINE)


def compressed(size: int, claimed: int) -> bytes:
    """Return a string of a payload that says it has `claimed` bytes, and whose LZF makes about `size`."""
    packed = b"\x00a" + b"\xe0\xff\x00" * ((size - 1) // RUN_BYTES)
    return b"\xc3" + write_length(len(packed)) + write_length(claimed) + packed


def restore(body: bytes, fed: Fed) -> tuple[object, int]:
    """Return what RESTORE answers to a payload, and the most memory that it took."""
    command = [b"RESTORE", b"k", b"0", seal(body, 12)]
    tracemalloc.start()
    try:
        return fed.do(command), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("claimed", [1_000, CURRENT.change_bytes + 1, 2**63])
def test_a_compressed_string_is_not_unpacked_beyond_its_bound(claimed):
    """Bad input 45."""
    size = 1 + RUN_BYTES * 100
    assert restore(b"\x00" + compressed(size, size), Fed())[0] == "+OK"
    size = 1 + RUN_BYTES * 30_000
    reply, memory = restore(b"\x00" + compressed(size, claimed), Fed())
    assert reply == "-ERR Bad data format"
    assert memory < size // 4


@pytest.mark.parametrize("level", [3, NEWEST])
def test_the_compressed_strings_of_a_payload_share_one_bound(level):
    """Bad input 45: a list whose second element is true to its word, and too much with the first."""
    fed = Fed(level)
    fed.machine.scale_limits(LEGACY)  # the newest level's are too large for a quick test
    second = 1 + RUN_BYTES * (LEGACY.change_bytes // RUN_BYTES - 1)
    first = 1 + RUN_BYTES * 2
    assert second <= LEGACY.change_bytes < first + second
    reply, memory = restore(b"\x01\x02" + compressed(first, first) + compressed(second, second), fed)
    assert reply == "-ERR Bad data format"
    assert memory < second // 4
