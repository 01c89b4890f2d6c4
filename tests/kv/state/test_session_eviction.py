"""Long sessions that nobody closes must not lock other clients out (rule S6)."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.protocol.limits import EVICTABLE_IDLE_MS as MINUTE
from kv.state.test_sessions import EXPIRED, Timed, reborn
from kv.state.test_sessions_of_users import with_users

DAY = 24 * 60 * MINUTE


@pytest.mark.parametrize("user", ["default", "alice"])
@pytest.mark.parametrize(
    ("level", "prefix", "fits"),
    [(NEWEST, "evictable:", True), (NEWEST, "", False), (5, "evictable:", False)],
)
def test_a_session_for_each_job_never_fills_the_table(monkeypatch, user, level, prefix, fits):
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_MAX", 200)
    ruled = with_users(level)  # each entry takes a second
    replies = [ruled.run(f"SESSION OPEN {prefix}{job} {DAY}", user) for job in range(250)]
    assert all(isinstance(reply, bytes) for reply in replies) == fits


def test_large_replies_are_evicted_and_their_commands_never_run_again(monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.KEPT_BYTES_MAX", 20_000)
    timed = Timed()
    timed.do(f"RPUSH jobs {'x' * 6_000} next")
    pop = f"ONCE {timed.open('evictable:a', DAY)} 1 1 LPOP jobs"
    timed.do(pop)
    timed.now_ms += MINUTE
    timed.open()
    assert timed.machine.state.sessions.bytes == 0
    assert timed.do(pop) == EXPIRED
    assert timed.read("LLEN jobs") == 1


def test_a_command_that_is_refused_for_lack_of_memory_makes_room_for_its_retry(monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.KEPT_BYTES_MAX", 20_000)
    timed = Timed()
    timed.may_end_early = True
    timed.do(f"SET large {'x' * 20_000}")
    write = f"ONCE {timed.open('live', DAY)} 1 1 INCR n"
    leftovers = [timed.open(f"evictable:{number}", DAY) for number in range(50)]
    timed.do(f"ONCE {leftovers[-1]} 1 1 GETDEL large")
    timed.now_ms += MINUTE
    assert timed.do(write).startswith("-TRYAGAIN")
    assert timed.do(write) == 1


@pytest.mark.parametrize("seed", range(3))
def test_eviction_follows_a_model_through_elections_and_restarts(monkeypatch, seed):
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_MAX", 80)
    rng = random.Random(seed)
    timed = Timed()
    base = MemoryBackend()
    active_at = {}  # by id, least recently active first
    evicted = 0
    for number in range(300):
        timed.now_ms += rng.choice([0, 0, 0, 1, MINUTE // 10 - 1, MINUTE // 10])
        if rng.random() < 0.01:
            timed.term += 1
            active_at = dict.fromkeys(active_at, timed.now_ms)
        if active_at and rng.random() < 0.5:
            id = rng.choice(list(active_at))
            assert timed.do(f"ONCE {id} 1 1 INCR {id}") == 1
            del active_at[id]
            active_at[id] = timed.now_ms
        else:
            prefix = "evictable:" if rng.random() < 0.95 else ""
            active_at[timed.open(f"{prefix}{number}", DAY + rng.choice([0, -DAY // 2]))] = timed.now_ms
            idle = [id for id, at in active_at.items() if "evictable" in id and at + MINUTE <= timed.now_ms]
            for id in idle[: max(0, len(active_at) - 20)]:
                del active_at[id]
                evicted += 1
        if rng.random() < 0.05:
            timed.machine = reborn(timed.machine, base)
        assert {id.decode() for id, _ in timed.machine.state.sessions.sorted_items()} == set(active_at)
    assert evicted > 50
