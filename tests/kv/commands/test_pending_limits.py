"""A pending entry stores its consumer's name twice, so a short command could add gigabytes."""

import pytest

from balsadb.protocol.limits import CONSUMER_BYTES_MAX, Limits
from kv.conftest import Fed

NAME = "n" * CONSUMER_BYTES_MAX
IDS = " ".join(f"{number}-0" for number in range(1, 101))


def with_entries(level=8):
    fed = Fed(level)
    fed.batch(*(f"XADD s {id} f v" for id in IDS.split()), "XGROUP CREATE s g 0")
    return fed


def scale(fed):
    fed.machine.scale_limits(Limits(change_bytes=100_000, reply_bytes=100_000))


@pytest.mark.parametrize(
    "command",
    [
        "XREADGROUP GROUP g {} STREAMS s >",
        "XCLAIM s g {} 0 1-0",
        "XAUTOCLAIM s g {} 0 0",
        "XGROUP CREATECONSUMER s g {}",
    ],
)
def test_a_long_name_is_refused_from_level_8_on(command):
    fed = with_entries()
    assert fed.do(command.format(NAME + "n")).startswith("-ERR too large: a consumer's name")
    assert fed.do("XINFO CONSUMERS s g") == []
    assert not str(fed.do(command.format(NAME))).startswith("-")
    assert not str(with_entries(7).do(command.format(NAME + "n"))).startswith("-")


def test_a_read_or_claim_delivers_what_fits_and_the_next_one_goes_on():
    fed = with_entries()
    scale(fed)
    pending = []
    for _ in range(3):
        fed.do(f"XREADGROUP GROUP g {NAME} STREAMS s >")
        pending.append(fed.do("XPENDING s g")[0])
    assert 30 < pending[0] < 40
    assert pending[1:] == [2 * pending[0], 100]
    cursor, claimed, _ = fed.do(f"XAUTOCLAIM s g {NAME.upper()} 0 0 JUSTID")
    assert (len(claimed), cursor) == (39, b"40-0")


def test_xclaim_and_restore_are_refused_beyond_the_write_budget():
    fed = with_entries()
    fed.do(f"XREADGROUP GROUP g {NAME} STREAMS s >")
    payload = fed.do("DUMP s")
    scale(fed)
    assert "more than" in fed.do(f"XCLAIM s g {NAME.upper()} 0 {IDS} JUSTID")
    assert "more than" in fed.do([b"RESTORE", b"copy", b"0", payload])
    assert (fed.do("EXISTS copy"), len(fed.do("XINFO CONSUMERS s g"))) == (0, 1)
