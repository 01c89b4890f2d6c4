"""A large request enters the log in parts (rule P8), and an entry that uses up its budget ends early (S5)."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.runners import LOGGED
from balsadb.kv.protocol.batch import SEQUENCE_GAP, encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.parts import ABANDON, PART, WHOLE, split
from balsadb.kv.store.metadata import decode_metadata
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import OK
from balsadb.replica.requests.refusals import BUSY, NOT_APPLIED
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.replica.writes.own_entries import ABANDONED_TICKS
from replica.sizes_rig import SizesRig

VALUE = bytes(range(256)) * 400
SMALL = {"large_bytes": 10_000, "large_commands": 100, "part_bytes": 1_000, "queued_bytes_max": 20_000}


def parts_of(rig: SizesRig) -> list:
    return rig.machine._space.state.parts.counts()


def test_no_entry_is_large_and_other_writes_pass_but_not_those_of_the_connection():
    rig, order = SizesRig(**SMALL, payload_bytes_max=1_000), ConnectionOrder()
    before, large = rig.ask("SET k first", order=order), rig.ask([b"APPEND", b"k", VALUE], order=order)
    later, other = rig.ask("APPEND k !", order=order), rig.ask("SET other v")
    rig.finished.clear()
    rig.turn()
    assert rig.finished == [before, other, large, later]
    assert rig.machine.read([b"GET", b"k"]) == b"first" + VALUE + b"!"
    assert max(len(entry.encoded) for entry in rig.node.log.entries) < 1_200
    assert (parts_of(rig), rig.replica.requests.held_bytes, rig.replica.requests.held_large_bytes) == (
        [],
        0,
        0,
    )


def test_a_large_transaction_runs_exactly_once_in_a_session():
    rig = SizesRig(**SMALL)
    [opened] = rig.do("SESSION OPEN nonce 60000")
    session = opened[0] if isinstance(opened, list) else opened
    commands = [[b"ONCE.EXEC", session, b"1", b"1", b"300"], *["INCR n"] * 300]
    assert rig.do(*commands, answers=1) == rig.do(*commands, answers=1) == [list(range(1, 301))]
    once = [b"ONCE", session, b"2", b"2", b"APPEND", b"k", VALUE]
    assert rig.do(once) == rig.do(once) == [len(VALUE)]


def test_parts_are_in_checkpoints_so_that_a_restarted_node_can_run_the_request():
    rig = SizesRig(**SMALL)
    rig.ask([b"SET", b"k", VALUE])
    while not parts_of(rig):
        rig.step()
    rig.checkpoints.append(rig.machine.freeze())
    rig.write()
    restarted = StateMachine([1], rig.base.copy(), decode_metadata(rig.base.data))
    assert restarted.digest() == rig.machine.digest()
    assert list(rig.base.parts())
    rig.turn()
    rig.replica.take_snapshot()
    rig.settle()
    assert not list(rig.base.parts())


def test_it_may_take_longer_than_the_timeout_while_its_parts_are_applied():
    rig = SizesRig(**SMALL, request_timeout_ms=50)
    first, second = rig.ask([b"SET", b"a", VALUE]), rig.ask([b"SET", b"b", VALUE])
    began = rig.now_ms
    while second.replies is None:
        rig.pass_time(10)
        rig.replica.tick(rig.now_ms, rig.wall_ms)
        rig.step()
    assert first.replies == second.replies == [OK]
    assert rig.now_ms - began > 200


def test_one_that_makes_no_progress_is_certainly_not_applied_and_leaves_nothing():
    rig = SizesRig(**SMALL, request_timeout_ms=50)
    rig.prompt = False
    large = rig.ask([b"SET", b"k", VALUE])
    rig.tick(10)
    assert large.replies == [NOT_APPLIED]
    rig.prompt = True
    rig.persist()
    rig.tick(3)
    assert (parts_of(rig), rig.machine.read([b"EXISTS", b"k"])) == ([], 0)
    assert rig.do([b"SET", b"k", VALUE]) == [OK]


def test_the_leader_deletes_parts_to_which_their_origin_adds_no_more():
    rig = SizesRig()
    for number in range(2):
        rig.do(f"RAFT.PART {number} data")
        rig.tick()
        rig.node.core.now += ABANDONED_TICKS - 2
        rig.tick()
    assert parts_of(rig) == [(1, 2)]
    rig.tick(3)
    assert parts_of(rig) == []


def test_parts_are_kept_while_other_batches_of_their_origin_are_applied():
    """As are those of a large request that ends one entry after another early."""
    rig = SizesRig()
    rig.do("RAFT.PART 0 data")
    for _ in range(3):
        rig.tick()
        rig.node.core.now += ABANDONED_TICKS // 2
        rig.do("INCR n")
    rig.tick(3)
    assert parts_of(rig) == [(1, 1)]


def test_parts_are_not_abandoned_if_another_has_arrived_meanwhile():
    rig = SizesRig()
    rig.do("RAFT.PART 0 data", "RAFT.PART 1 data", "RAFT.ABANDON 1 1")
    assert parts_of(rig) == [(1, 2)]


@pytest.mark.parametrize("has_all", [False, True], ids=["before its last part", "after it"])
def test_a_request_whose_parts_were_abandoned_is_certainly_not_applied(has_all):
    rig, commands = SizesRig(**SMALL), [[b"SET", b"k", VALUE], [b"INCR", b"n"]]
    large, count = rig.ask(*commands), len(list(split(commands, SMALL["part_bytes"]))) if has_all else 1
    while not parts_of(rig) or parts_of(rig)[0][1] < count:
        rig.step()
    LOGGED[ABANDON][0](rig.machine._space, [ABANDON, b"1", b"%d" % parts_of(rig)[0][1]])
    rig.tick(3)
    assert (large.replies, parts_of(rig), rig.machine.alarms) == ([NOT_APPLIED] * 2, [], 0)
    assert rig.do(*commands) == [OK, 1]


def test_the_reads_of_a_request_whose_parts_were_abandoned_do_not_run_either():
    rig, commands = SizesRig(**SMALL), [[b"SET", b"k", VALUE], [b"INCR", b"n"]]
    large = rig.ask(*commands)
    large.reads, large.answers = [(1, [b"GET", b"n"])], 3
    while not parts_of(rig) or parts_of(rig)[0][1] < len(list(split(commands, SMALL["part_bytes"]))):
        rig.step()
    LOGGED[ABANDON][0](rig.machine._space, [ABANDON, b"1", b"%d" % parts_of(rig)[0][1]])
    rig.tick(3)
    assert large.replies == [NOT_APPLIED] * 3


def test_large_requests_have_a_memory_limit_of_their_own():
    rig = SizesRig(**SMALL, large_bytes_max=150_000)
    requests = [rig.ask([b"SET", b"k", VALUE]), rig.ask([b"SET", b"k", VALUE]), rig.ask("SET small v")]
    rig.turn()
    assert [request.replies for request in requests] == [[OK], [BUSY], [OK]]


def test_no_write_overtakes_one_that_has_waited_for_a_feature_level():
    rig, one, other = SizesRig(level=0, **SMALL), ConnectionOrder(), ConnectionOrder()
    rig.replica.levels[1] = NEWEST
    rig.ask([b"RPUSH", b"large", VALUE], order=one)
    rig.ask("RPUSH large small", order=one)
    rig.ask("RPUSH list first", order=other)
    while rig.machine.level < NEWEST:
        rig.replica.tick(rig.now_ms, rig.wall_ms)
        rig.step()
    rig.ask("RPUSH list second", order=other)
    rig.turn()
    rig.tick(20)
    assert rig.machine.read(b"LRANGE list 0 -1".split()) == [b"first", b"second"]
    assert rig.machine.read(b"LRANGE large 0 -1".split()) == [VALUE, b"small"]


@pytest.mark.parametrize("part_bytes", [1, 17, 40, 100, 10_000])
def test_any_commands_are_the_same_after_splitting(part_bytes):
    commands = [[b"RPUSH", b"l", b"", b"a" * 41, b"b" * 40, b"", b"c" * 333], [b"RPUSH", b"l", *[b"d"] * 20]]
    rig, parts = SizesRig(), list(split(commands * 2, part_bytes))
    rig.do(*[[PART, b"%d" % number, part] for number, part in enumerate(parts)])
    assert rig.do([WHOLE, b"%d" % len(parts), b"0"], answers=4) == [5, 25, 30, 50]
    assert rig.machine.read(b"LRANGE l 0 -1".split()) == [word for argv in commands * 2 for word in argv[2:]]


@pytest.mark.parametrize("part", [b"c\xc1", b"a\x90", b"bbytes", b"c\x91\x01"])
def test_malformed_parts_run_nothing(part):
    machine = SizesRig().machine
    for sequence, argv in enumerate([[PART, b"0", part], [WHOLE, b"1", b"0"]], 1):
        outcome = machine.apply_commands(
            machine.applied_index + 1, 9, 0, encode_batch(1, 9, sequence, [argv])
        )
    assert (outcome.replies, machine.alarms) == ([], 1)


@pytest.mark.parametrize("options", [{}, SMALL | {"large_commands": 5}], ids=["in one entry", "in parts"])
def test_no_command_is_refused_because_of_others_in_its_entry(options):
    rig, order = SizesRig(Limits(entry_bytes=2_500, change_bytes=2_000), **options), ConnectionOrder()
    reads = [(position, "DBSIZE") for position in range(11)]
    costly = rig.ask(*[f"SETRANGE k{number} 999 x" for number in range(10)], reads=reads, order=order)
    later, first = rig.ask("DEL k9", order=order), rig.machine.applied_index
    rig.turn()
    assert costly.replies == [reply for count in range(10) for reply in (count, 1_000)] + [10]
    assert later.replies == [1]
    assert rig.machine.applied_index - first >= 4
    assert (
        rig.do("SETRANGE k 2000 x")[0].text
        == b"ERR command would change more than 2000 bytes; nothing was done"
    )


def test_payloads_in_flight_behind_an_entry_that_ends_early_run_once_and_in_order():
    rig, order = SizesRig(Limits(entry_bytes=2_500), payload_commands_max=6), ConnectionOrder()
    costly = rig.ask(*[f"SETRANGE k{number} 999 x" for number in range(5)], "APPEND log a", order=order)
    later, other = rig.ask(*["APPEND log b"] * 6, order=order), rig.ask("APPEND log other,")
    rig.turn()
    assert rig.machine.read([b"GET", b"log"]) == b"other,abbbbbb", "the costly connection goes last"
    assert None not in (costly.replies, later.replies, other.replies)
    assert rig.machine.origins[1].last > SEQUENCE_GAP


def test_a_pipeline_of_scripts_ends_its_entry_by_their_steps():
    rig = SizesRig(Limits(entry_work=500))
    script = b"for i = 1, tonumber(ARGV[1]) do end return redis.call('INCR', 'n')"
    rig.do(*[[b"EVAL", script, b"0", b"1"]] * 20)
    assert rig.machine.origins[1].last < SEQUENCE_GAP
    pipeline, other = rig.ask(*[[b"EVAL", script, b"0", b"50000"]] * 3), rig.ask("INCRBY n 100")
    rig.turn()
    assert (pipeline.replies, other.replies) == ([21, 122, 123], [121])


def test_a_pipeline_that_reads_much_ends_its_entry_too_but_a_bulk_load_does_not():
    rig = SizesRig(Limits(entry_work=500))
    rig.do(*[[b"SADD", b"s", *[b"%d.%d" % (row, n) for n in range(100)]] for row in range(10)])
    assert rig.machine.origins[1].last < SEQUENCE_GAP
    pipeline, other = rig.ask(*["SUNIONSTORE to s"] * 5), rig.ask("SCARD s")
    rig.finished.clear()
    rig.turn()
    assert (rig.finished, pipeline.replies) == ([other, pipeline], [1_000] * 5)


def test_a_large_request_is_released_although_no_other_request_follows():
    rig = SizesRig(**SMALL)
    assert rig.do([b"SET", b"k", VALUE]) == [OK]
    assert rig.replica.idle
