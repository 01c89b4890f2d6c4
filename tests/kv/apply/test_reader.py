"""A read can change nothing that is replicated, and depends on no entry's budget."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.runners import LOGGED, READS
from balsadb.protocol.errors import READ_FAILED
from balsadb.protocol.limits import Limits
from kv.conftest import Fed, words

GET_IN_SCRIPT = [b"EVAL_RO", b"return redis.call('GET', '7')", b"0"]
DATA = ["SET string 1 EX 100", "RPUSH list a b", "HSET hash f v", "XADD stream 1-1 f v"]


@pytest.mark.parametrize("level", [4, 5])
def test_the_checksum_does_not_depend_on_a_script_that_reads_between_writes(level):
    origin, other = Fed(level), Fed(level)
    writes = [f"SET {number} 1" for number in range(1_500)]
    assert origin.batch(*writes, reads=[(1_499, GET_IN_SCRIPT)])[1_499] == b"1"
    other.batch(*writes)
    assert origin.machine.checksum == other.machine.checksum != 0


@pytest.mark.parametrize(
    "write",
    [
        *("SET string 2", "SET new 1", "DEL list", "PERSIST string", "RENAME hash other", "APPEND string x"),
        *("RPUSH list c", "LPOP list", "SADD new a", "HEXPIRE hash 5 FIELDS 1 f", "XGROUP CREATE stream g 0"),
        *("FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "FUNCTION FLUSH", "CONFIG.EVENTS KEA"),
    ],
)
def test_a_write_that_is_declared_as_a_read_changes_nothing(fed, monkeypatch, write):
    library = b"#!lua name=one\nredis.register_function('f', function() return 1 end)"
    other = Fed()
    for machine in fed, other:
        machine.batch(*DATA, [b"FUNCTION", b"LOAD", library])
    argv = words(write)
    monkeypatch.setitem(READS, argv[0], LOGGED[argv[0]])
    reply = fed.machine.read(argv)
    assert reply is READ_FAILED or argv[0] in (b"FUNCTION", b"CONFIG.EVENTS")
    for machine in fed, other:
        machine.do("INCR after")
    assert fed.machine.digest() == other.machine.digest()


def test_a_read_only_script_runs_after_an_entry_that_has_used_up_its_budget(fed):
    fed.machine.scale_limits(Limits(change_bytes=100, entry_bytes=50))
    fed.may_end_early = True
    fed.do("SET 7 seven")
    fed.do(f"SET long {'x' * 200}")
    assert fed.read(GET_IN_SCRIPT) == b"seven"
