"""Each read outside the log draws new random numbers, wherever it runs, and changes none of a write."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.features import NEWEST
from kv.conftest import Fed, at_level, plain, words

ITEMS = [b"%d" % number for number in range(200)]
PAIRS = [word for item in ITEMS for word in (item, item)]
READS = [
    "SRANDMEMBER set 20",
    "HRANDFIELD hash -20",
    "ZRANDMEMBER sorted 20",
    "EVAL_RO return{math.random(1e9),math.random(1e9)} 0",
    "EVAL_RO return(redis.call('SRANDMEMBER','set',20)) 0",
    "EVAL_RO return(function(r)return{r'RANDOMKEY',r'RANDOMKEY',r'RANDOMKEY'}end)(redis.call) 0",
]


def filled(read_seed: int = 0, level: int = NEWEST) -> Fed:
    fed = Fed()
    fed.machine = at_level(StateMachine([1, 2, 3], read_seed=read_seed), level)
    fed.batch(
        [b"SADD", b"set", *ITEMS],
        [b"HSET", b"hash", *PAIRS],
        [b"ZADD", b"sorted", *PAIRS],
        [b"MSET", *PAIRS],
    )
    return fed


@pytest.mark.parametrize("read", READS)
def test_no_two_reads_draw_the_same_sample(read):
    fed = filled()
    argv = words(read)
    views = [fed.machine.open_view() for _ in range(2)]
    samples = fed.batch("PING", reads=[(1, read), (1, read)])[1:]
    for _ in range(2):
        samples.append(fed.read(read))
        samples += plain(fed.machine.read_transaction([argv, argv]))
        for view in *views, fed.machine.open_view():
            samples.append(plain(view.read(argv)))
            samples += plain(view.read_transaction([argv, argv]))
    assert all(isinstance(sample, list) for sample in samples)
    assert len(set(map(repr, samples))) == len(samples) == 26


def test_nodes_draw_different_samples_but_pop_the_same():
    one, other = filled(1), filled(2)
    assert one.read(READS[0]) != other.read(READS[0])
    assert one.batch("SPOP set 20", reads=[(0, READS[0])])[1] == other.do("SPOP set 20")


@pytest.mark.parametrize("call", ["'SRANDMEMBER','set'", "'HRANDFIELD','hash'", "'RANDOMKEY'"])
def test_a_logged_script_draws_anew_for_each_command_from_level_7_on(call):
    script = [
        b"EVAL",
        b"local t = {} for i = 1, 20 do t[i] = redis.call(%b) end return t" % call.encode(),
        b"0",
    ]
    one, other = filled(1), filled(2)
    one.read(READS[4])
    drawn = one.do(script)
    assert len(set(drawn)) > 15
    assert other.do(script) == drawn
    assert filled(level=6).do(script) == drawn[:1] * 20
