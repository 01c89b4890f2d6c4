"""From feature level 4 on, a session keeps every reply, and its limits refuse commands before they run."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.batch import encode_batch
from balsadb.protocol.limits import SESSION_BYTES_MAX
from kv.conftest import words
from kv.state.test_sessions import Timed, reborn

FULL = "-TRYAGAIN the sessions hold too many unacknowledged commands; nothing was done"
LARGE = b"v" * 4 * SESSION_BYTES_MAX


@pytest.mark.parametrize(
    ("commands", "reply"),
    [
        (["ONCE {id} 1 1 LPOP jobs"], LARGE),
        (["ONCE {id} 1 1 BLPOP jobs 0"], [b"jobs", LARGE]),
        (["ONCE {id} 1 1 EVAL return(redis.call('lpop','jobs')) 0"], LARGE),
        (["ONCE.EXEC {id} 1 1 1", "LPOP jobs"], [LARGE]),
    ],
    ids=["pop", "blocking", "script", "transaction"],
)
def test_a_large_popped_element_survives_a_retry_and_a_restart(commands, reply):
    timed = Timed()
    id = timed.open()
    timed.do([b"RPUSH", b"jobs", LARGE, b"next"])
    commands = [command.format(id=id) for command in commands]
    assert timed.batch(*commands) == timed.batch(*commands) == [reply]
    assert Timed(reborn(timed.machine)).batch(*commands) == [reply]


def test_a_large_kept_reply_triggers_no_checkpoint_at_each_command():
    timed = Timed()
    id = timed.open()
    timed.do([b"SET", b"k", LARGE])
    timed.do(f"ONCE {id} 1 1 GET k")
    timed.machine.state.sessions.freeze()
    timed.do(f"ONCE {id} 2 1 GET k")
    assert timed.machine.state.sessions.changed_bytes < len(LARGE) // 2


def test_keepalive_releases_replies_from_level_4_on():
    timed = Timed(level=3)
    id = timed.open()
    timed.batch(f"ONCE {id} 1 1 INCR n", f"ONCE {id} 2 1 INCR n")
    assert timed.do(f"SESSION KEEPALIVE {id} 2").startswith("-ERR wrong number of arguments")
    timed.do(f"RAFT.LEVEL {4}")
    assert timed.do(f"SESSION KEEPALIVE {id} 0").startswith("-ERR sequence numbers")
    assert timed.batch(f"SESSION KEEPALIVE {id} 2", f"SESSION KEEPALIVE {id} 1") == ["+OK", "+OK"]
    info = timed.do(f"SESSION INFO {id}")
    assert (info[b"floor"], info[b"kept"]) == (2, 1)


@pytest.fixture
def crowded(monkeypatch) -> Timed:
    monkeypatch.setattr("balsadb.kv.state.sessions.KEPT_BYTES_MAX", 10_000)
    timed = Timed()
    timed.may_end_early = True
    timed.do([b"RPUSH", b"jobs", *[b"v" * 3_000] * 9])
    return timed


@pytest.mark.patches
def test_a_session_above_its_share_runs_only_its_lowest_number_and_others_go_on(crowded):
    id, other = crowded.open("a"), crowded.open("b")
    assert len(crowded.do(f"ONCE {id} 2 1 LPOP jobs")) == 3_000
    assert crowded.do(f"ONCE {id} 3 1 LPOP jobs") == FULL
    assert crowded.do(f"ONCE {other} 2 1 LLEN jobs") == 8
    assert crowded.do(f"ONCE {id} 1 1 LLEN jobs") == 8
    assert crowded.do(f"ONCE {id} 4 3 LLEN jobs") == 8


@pytest.mark.patches
def test_all_sessions_together_are_bounded(crowded):
    ids = [crowded.open(name) for name in "abcde"]
    assert [crowded.do(f"ONCE {id} 1 1 LPOP jobs") for id in ids] == [b"v" * 3_000] * 4 + [FULL]
    crowded.do(f"SESSION KEEPALIVE {ids[0]} 2")
    assert crowded.do(f"ONCE {ids[-1]} 1 1 LLEN jobs") == 5


@pytest.mark.patches
@pytest.mark.parametrize("same_entry", [True, False])
def test_no_command_in_flight_overtakes_one_that_found_no_room(crowded, same_entry):
    id = crowded.open()
    first = [f"ONCE {id} 1 1 LPOP jobs", f"ONCE {id} 2 1 SET a 1"]
    later = f"ONCE {id} 3 2 SET a 2"
    sequence = crowded.sequence
    assert crowded.batch(*first, *[later] * same_entry)[1:] == [FULL]
    assert not crowded.apply(encode_batch(1, 1, sequence + 2, [words(later)])).ran
    assert crowded.read("GET a") is None
