"""Sessions of the dashboard: how long they last, and how many there are."""

from __future__ import annotations

from balsadb.server.auth.dashboard_sessions import SESSION_SECONDS, SESSIONS_MAX, Sessions

ADA, BOB = (b"ada", 7), (b"bob", 8)


def passwords(user: bytes) -> tuple[bytes, ...]:
    return (user,)


def test_a_session_ends_after_its_time_and_when_its_user_leaves():
    now = 100.0
    sessions = Sessions(lambda: now, passwords)
    first, second = sessions.begin(ADA), sessions.begin(ADA)
    assert sessions.find(first) == sessions.find(second) == ADA
    assert sessions.find("") is None
    sessions.end(first)
    assert sessions.find(first) is None
    now += SESSION_SECONDS - 1
    assert sessions.find(second) == ADA
    now += 1
    assert sessions.find(second) is None
    assert len(sessions) == 0


def test_a_user_who_logs_in_again_and_again_ends_no_session_of_another_user():
    sessions = Sessions(lambda: 0.0, passwords)
    other = sessions.begin(BOB)
    own = [sessions.begin(ADA) for _ in range(2 * SESSIONS_MAX)]
    assert len(sessions) == SESSIONS_MAX
    assert sessions.find(other) == BOB
    assert sessions.find(own[-1]) == ADA
    assert sessions.find(own[0]) is None
