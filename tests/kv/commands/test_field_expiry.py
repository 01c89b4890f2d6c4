"""Fields of a hash that expire."""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX
from balsadb.protocol.reply import MapReply, Reply
from kv.conftest import at_level
from kv.old_batches import encode_batch


def at(machine: StateMachine, time_ms: int, *commands: str) -> list[Reply]:
    index = machine.applied_index + 1
    batch = [command.encode().split() for command in commands]
    payload = encode_batch(1, 1, index, batch, level=machine.level)
    return machine.apply_commands(index, 1, time_ms, payload).replies


def test_a_field_is_there_until_its_moment() -> None:
    machine = at_level(StateMachine([1]))
    assert at(machine, 1_000, "HSET h a 1 b 2", "HEXPIREAT h 5 FIELDS 2 a c") == [2, [1, -2]]
    assert at(machine, 4_999, "HEXPIRETIME h FIELDS 3 a b c", "HLEN h") == [[5, -1, -2], 2]
    assert at(machine, 5_000, "HGETALL h", "HPEXPIRE h 1 FIELDS 1 b") == [MapReply([(b"b", b"2")]), [1]]
    assert at(machine, 5_001, "EXISTS h") == [0]


def test_a_field_that_is_due_does_not_count_before_it_is_removed() -> None:
    machine = at_level(StateMachine([1]))
    earlier = [f"SET key{number} value PXAT 2000" for number in range(2 * EXPIRED_PER_ENTRY_MAX)]
    at(machine, 1_000, *earlier, "HSET h a 1 b 2", "HEXPIREAT h 5 FIELDS 1 a")
    replies = at(machine, 5_000, "HLEN h", "HGET h a", "HKEYS h", "HRANDFIELD h -3")
    assert replies == [1, None, [b"b"], [b"b"] * 3]
    assert machine.store.value(b"h").count == 2


def test_fields_that_hsetex_and_hgetex_give_a_ttl_are_removed(fed):
    fed.batch("HSETEX a PX 1500 FIELDS 1 f v", "HSET b f v", "HGETEX b PX 1500 FIELDS 1 f")
    assert fed.do("EXISTS a b") == 2  # each entry is a second later than the one before
    assert fed.do("EXISTS a b") == 0
