"""A read view keeps one state, whatever the node does afterwards (rule R6). The oracle is the live state."""

import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.sim.scaling import collected

STRINGS = " ".join(f"k{number}" for number in range(20))
RANGES = ["LRANGE l 0 -1", "HGETALL h", "ZRANGE z 0 -1 REV WITHSCORES", "XRANGE x - +", "KEYS *"]
READS = [*RANGES, f"MGET {STRINGS}", "DBSIZE", "PTTL k1", "XPENDING x g", "GET bits", "LRANGE other 0 -1"]


def draw_write(rng: random.Random) -> str:
    def item() -> str:
        return f"{rng.randrange(200):0300}"

    def items(before: str = "") -> str:
        return " ".join(f"{before} {item()}" for _ in range(20))

    if rng.random() < 0.02:
        return rng.choice(
            ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "DEL l h", "RENAME l other", "RENAME other l"]
        )
    key = f"k{rng.randrange(20)}"
    return rng.choice(
        [
            f"SET {key} {item()}",
            f"SET {key} {item()} PX 30",
            f"DEL {key}",
            f"SETBIT bits {rng.randrange(300_000)} 1",
            f"RPUSH l {items()}",
            f"LSET l {rng.randrange(40)} {item()}",
            "LPOP l 15",
            f"HSET h {items()}",
            f"HDEL h {items()}",
            f"HPEXPIRE h 30 FIELDS 20 {items()}",
            f"ZADD z {items(str(rng.randrange(9)))}",
            "ZPOPMIN z 12",
            f"XADD x MAXLEN 20 * {items()}",
            "XGROUP CREATE x g 0",
            "XREADGROUP GROUP g c COUNT 1 STREAMS x >",
            "EVAL redis.call('LSET','l',0,ARGV[1]) 0 " + item(),
        ]
    )


def move_checkpoints(machine: StateMachine, rng: random.Random, stored: list) -> None:
    """Freeze a checkpoint, put one on disk, or tell the machine that it is there."""
    store = machine.store
    if stored:
        machine.written(stored.pop())
    elif not store.checkpoints or rng.random() < 0.3:
        machine.freeze()
    else:
        checkpoint = store.checkpoints[0]
        while store.key_count.count(checkpoint):
            pass
        batch = store.base.batch()
        list(checkpoint.build(batch))
        store.base.write(batch)
        stored.append(checkpoint)


@pytest.mark.oracle
@pytest.mark.parametrize("cache_bytes", [1, 50_000, 1 << 24])
@pytest.mark.parametrize("seed", range(2))
def test_a_view_answers_as_the_state_did_when_it_was_opened(seed, cache_bytes):
    rng = random.Random(seed)
    machine = StateMachine([1], MemoryBackend(), None, cache_bytes)
    model = StateMachine([1])
    views, streams, stored = [], [], []
    for index in range(1, 600):
        write = draw_write(rng) if index > 1 else f"RAFT.LEVEL {NEWEST}"
        for one in machine, model:
            one.apply_commands(index, 1, index, encode_batch(1, 1, index, [write.encode().split()]))
        if rng.random() < 0.2:
            move_checkpoints(machine, rng, stored)
        if rng.random() < 0.1:
            views.append((machine.open_view(), {read: model.read(read.encode().split()) for read in READS}))
        for view, expected in views:
            view.store.may_warm = rng.random() < 0.5
            read = rng.choice(READS)
            assert view.read(read.encode().split()) == expected[read], (index, read)
        if len(views) > 3:
            view, expected = views.pop(rng.randrange(len(views)))
            read = rng.choice(RANGES)
            streams.append((view.read(read.encode().split(), 1), expected[read]))
            view.store.close()
    assert all(collected(reply) == expected for reply, expected in streams)
    assert len(machine.store.views) == len(views)
    assert machine.digest() == model.digest()
