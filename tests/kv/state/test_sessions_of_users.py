"""Whose a session is, how many a user may have, and that it ends with its user (rules S2, S4, S7)."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from kv.apply.test_acl import SALT, Ruled
from kv.state.test_sessions import EXPIRED, reborn

TTL = 1_000_000
FULL = "-TRYAGAIN this user has too many sessions; none was opened"
TOO_LARGE = "-TRYAGAIN this user's sessions hold too many unacknowledged commands; nothing was done"


@pytest.fixture
def ruled() -> Ruled:
    return with_users(NEWEST)


def with_users(level: int) -> Ruled:
    ruled = Ruled(level)
    for name in ("alice", "bob", "carol"):
        ruled.set_user(name, "on +@all ~*")
    return ruled


def open_all(ruled: Ruled, user: str, most: int = 1_000) -> int:
    """Open as many sessions as a user is given; return how many."""
    for number in range(most):
        reply = ruled.run(f"SESSION OPEN {user}{number}x{ruled.sequence} {TTL}", user)
        if not isinstance(reply, bytes):
            assert reply in (FULL, "-TRYAGAIN there are too many sessions; none was opened")
            return number
    return most


def test_a_user_takes_no_more_sessions_than_are_left_for_the_others(ruled, monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_MAX", 400)
    assert open_all(ruled, "alice") == 150  # of 300, because a quarter is for the operator
    assert open_all(ruled, "bob") == 75
    assert open_all(ruled, "default") == 400 - 225
    assert open_all(ruled, "alice") == 0
    assert ruled.run(f"SESSION OPEN c {TTL}", "carol").startswith("-TRYAGAIN there are too many sessions")


def test_every_user_may_have_one_session_as_long_as_there_is_room_at_all(ruled, monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_MAX", 40)
    assert open_all(ruled, "default", 35) == 35
    assert open_all(ruled, "alice") == open_all(ruled, "bob") == 1


def test_a_user_takes_no_more_memory_for_answers_than_is_left_for_the_others(ruled, monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.KEPT_BYTES_MAX", 80_000)
    ruled.may_end_early = True
    ruled.do(f"SET large {'x' * 9_000}")

    def fill(user: str) -> int:
        for number in range(20):
            id = ruled.run(f"SESSION OPEN {user}{number} {TTL}", user).decode()
            if ruled.run(f"ONCE {id} 1 1 GET large", user) == TOO_LARGE:
                return number
        return 20

    assert (fill("alice"), fill("bob")) == (4, 2)  # half of what is left of 60,000 bytes, rounded up


def test_below_level_4_a_users_share_is_one_of_the_memory_for_large_replies(monkeypatch):
    ruled = with_users(3)
    monkeypatch.setattr("balsadb.kv.state.sessions.REPLIES_BYTES_MAX", 80_000)
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_BYTES_MAX", 160_000)
    ruled.do(f"SET large {'x' * 10_000}")
    ids = {
        user: ruled.run(f"SESSION OPEN {user} {TTL}", user).decode() for user in ("alice", "bob", "default")
    }

    def fill(user: str) -> int:
        for number in range(1, 1_000):
            if ruled.run(f"ONCE {ids[user]} {number} 1 SET a 1", user) == TOO_LARGE:
                return number
        return 1_000

    assert 130 < fill("alice") < 145  # 30,000 bytes of 216 each
    assert 65 < fill("bob") < 75
    for number in (1, 2, 3):
        assert ruled.run(f"ONCE {ids['default']} {number} 1 GET large", "default") == b"x" * 10_000
        assert ruled.run(f"ONCE {ids['default']} {number} 1 GET large", "default") == b"x" * 10_000, "is kept"
    assert ruled.run(f"ONCE {ids['alice']} 1 1 SET a 1") == "+OK", "what ran is answered as ever"
    assert ruled.run(f"ONCE {ids['alice']} 150 150 SET a 1") == "+OK", "a client that acknowledges goes on"


@pytest.mark.parametrize("again", [False, True])
def test_the_sessions_of_a_user_end_with_it(ruled, again):
    ruled.do("SET secret x")
    ids = [ruled.run(f"SESSION OPEN {name} {TTL}").decode() for name in "nm"]
    other = ruled.run(f"SESSION OPEN o {TTL}", "bob").decode()
    assert ruled.run(f"ONCE {ids[0]} 1 1 GET secret") == b"x"
    assert ruled.run("ACL.DELUSER alice nobody", "default") == 1
    assert len(ruled.machine.state.sessions) == 1
    if again:
        ruled.set_user("alice", "on +@all ~*")
        assert ruled.run(f"ONCE {ids[0]} 1 1 GET secret") == EXPIRED
        assert ruled.run(f"SESSION OPEN n {TTL}").decode() not in ids
    assert ruled.run(f"SESSION KEEPALIVE {other}", "bob") == "+OK"


def test_a_session_opened_in_the_same_entry_is_of_the_former_user(ruled):
    """One batch may hold the last words of a user, and its end, and the next user of the name."""
    name, modifiers = SALT.decode(), "alice on +@all ~*"
    *_, deleted, made = ruled.as_users(
        ("alice", [f"SESSION OPEN n {TTL}"]),
        ("default", ["ACL.DELUSER alice", f"ACL.SETUSER {name} {modifiers}"]),
    )
    assert (deleted, made) == (1, "+OK")
    assert len(ruled.machine.state.sessions) == 0


def test_the_operator_ends_any_session_and_others_only_their_own(ruled):
    id = ruled.run(f"SESSION OPEN n {TTL}").decode()
    assert ruled.run(f"SESSION CLOSE {id}", "bob") == "-ERR the session belongs to another user, and lives on"
    assert ruled.run(f"SESSION KEEPALIVE {id}") == "+OK"
    assert ruled.run(f"SESSION CLOSE {id}", "default") == "+OK"
    assert ruled.run(f"SESSION KEEPALIVE {id}") == EXPIRED


def test_what_older_members_left_is_put_right_when_all_are_upgraded():
    """Until then a session belongs to the name, and outlives its user."""
    ruled = Ruled(0)
    for name in ("alice", "bob"):
        ruled.set_user(name, "on +@all ~*")
        ruled.run(f"SESSION OPEN {name} {TTL}", name)
        ruled.run(f"ACL.DELUSER {name}", "default")
    ruled.set_user("alice", "on +@all ~*")
    own, operators = ruled.run(f"SESSION OPEN own {TTL}"), ruled.run(f"SESSION OPEN o {TTL}", "default")
    assert len(ruled.machine.state.sessions) == 4
    ruled.do(f"RAFT.LEVEL {3}")
    assert [id for id, _ in ruled.machine.state.sessions.sorted_items()] == [operators, own]


def test_no_right_is_given_to_a_command_that_older_members_do_not_know():
    ruled = Ruled(0)
    unknown = "-ERR Error in ACL SETUSER modifier '+swapdb': Unknown command or category name in ACL"
    assert ruled.set_user("alice", "+swapdb") == unknown
    ruled.do(f"RAFT.LEVEL {3}")
    assert ruled.set_user("alice", "+swapdb") == "+OK"


@pytest.mark.parametrize("seed", range(5))
def test_what_each_user_has_is_known_after_all_that_may_happen(ruled, seed):
    draw, base, ids = random.Random(seed), MemoryBackend(), dict.fromkeys(["alice", "bob", "default"], "none")
    for _ in range(300):
        user = draw.choice([*ids])
        match draw.randrange(6):
            case 0:
                reply = ruled.run(f"SESSION OPEN {user}{draw.randrange(3)} {TTL}", user)
                ids[user] = reply.decode()
            case 1:
                ruled.run(f"SESSION CLOSE {ids[user]}", user)
            case 2 if user != "default":
                ruled.run(f"ACL.DELUSER {user}", "default")
                ruled.set_user(user, "on +@all ~*")
            case 3 if draw.random() < 0.2:
                digest, ruled.machine = ruled.machine.digest(), reborn(ruled.machine, base)
                assert ruled.machine.digest() == digest
            case _:
                number = draw.randrange(1, 9)
                ruled.run(f"ONCE {ids[user]} {number} {draw.randrange(1, number + 1)} GET a", user)
        sessions = ruled.machine.state.sessions
        living = list(sessions._by_id.values())
        assert {owner: (set(share.ids), share.bytes) for owner, share in sessions._shares.items()} == {
            owner: (
                {session.id for session in living if session.owner == owner},
                sum(session.bytes for session in living if session.owner == owner),
            )
            for owner in {session.owner for session in living} - {b""}
        }
