"""Passwords are checked beside the event loop, few at a time, and not as often as one likes."""

from __future__ import annotations

import asyncio
import threading

import pytest

from balsadb.kv.apply.acl import Users
from balsadb.protocol.reply import ErrorReply
from balsadb.server.auth import logins, passwords
from balsadb.server.auth.logins import Logins
from balsadb.server.auth.passwords import hash_password
from kit.waiting import until

WRONG = b"WRONGPASS invalid username-password pair or user is disabled."


class Accounts:
    """Two users, whose passwords a test may change."""

    open = False

    def __init__(self) -> None:
        self.users = Users()
        self.kept = {b"shop": (hash_password(b"secret"),), b"alice": (hash_password(b"wonder"),)}

    def hashes(self, user):
        return self.kept.get(user, ())

    def is_default(self, password):
        return password == b"operator"

    def identify(self, user):
        return user, 0


class Threads:
    """Counts what is really checked, and can hold it up."""

    def __init__(self) -> None:
        self.checked = []
        self.go = threading.Event()
        self.go.set()

    def matching(self, password, hashes):
        self.checked.append(password)
        assert self.go.wait(10)
        return passwords.matching(password, hashes)


@pytest.fixture
def threads(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.0)
    threads = Threads()
    monkeypatch.setattr(logins, "matching", threads.matching)
    yield threads
    threads.go.set()


def play(test):
    """Run a test with `Logins` in an event loop."""

    async def run():
        gate = Logins(Accounts())
        try:
            async with asyncio.timeout(20):
                await test(gate)
        finally:
            gate.close()

    asyncio.run(run())


async def answer(gate, user=b"shop", password=b"secret", address="1.2.3.4"):
    found = await gate.check(address, user, password)
    return found.text if isinstance(found, ErrorReply) else None


def test_only_the_right_pair_is_let_in(threads):
    async def test(gate):
        assert await answer(gate) is None
        assert await answer(gate, b"alice", b"wonder") is None
        assert await answer(gate, b"alice", b"secret") == WRONG
        assert await answer(gate, b"shop", b"wonder") == WRONG
        assert await answer(gate, b"bob", b"secret") == WRONG
        assert await answer(gate, b"shop", b"") == WRONG

    play(test)


def test_the_loop_goes_on_while_a_password_is_checked(threads):
    async def test(gate):
        threads.go.clear()
        waiting = asyncio.ensure_future(answer(gate))
        for _ in range(100):
            await asyncio.sleep(0)
        assert not waiting.done()
        threads.go.set()
        assert await waiting is None

    play(test)


def test_a_pair_is_checked_once_whether_it_is_right_or_wrong(threads):
    async def test(gate):
        for _ in range(5):
            assert await answer(gate) is None
        assert threads.checked == [b"secret"]
        for _ in range(3):
            assert await answer(gate, password=b"guess") == WRONG
        assert threads.checked == [b"secret", b"guess"]

    play(test)


def test_a_stale_password_gets_the_error_of_redis_and_keeps_no_neighbour_out(threads):
    async def test(gate):
        many = 3 * logins.FAILURES_PER_ADDRESS_MAX
        assert set(await asyncio.gather(*(answer(gate, password=b"stale") for _ in range(many)))) == {WRONG}
        for _ in range(many):
            assert await answer(gate, password=b"stale") == WRONG
        assert await answer(gate, b"alice", b"wonder") is None
        gate.accounts.kept[b"shop"] = (hash_password(b"stale"),)
        assert await answer(gate, password=b"stale") is None

    play(test)


def test_no_number_of_guesses_keeps_the_operator_out(threads):
    async def test(gate):
        for number in range(2 * logins.FAILURES_PER_ADDRESS_MAX):
            assert await answer(gate, b"default", b"%d" % number) == WRONG
            await answer(gate, password=b"%d" % number)
        assert await answer(gate, b"default", b"operator") is None

    play(test)


def test_user_and_password_can_not_be_shifted_into_each_other(threads):
    async def test(gate):
        gate.accounts.kept[b"a"] = (hash_password(b"b:c"),)
        assert await answer(gate, b"a", b"b:c") is None
        assert await answer(gate, b"a:b", b"c") == WRONG

    play(test)


def test_a_password_that_was_changed_is_not_known_any_more(threads):
    async def test(gate):
        assert await answer(gate) is None
        gate.accounts.kept[b"shop"] = (hash_password(b"new"),)
        assert await answer(gate) == WRONG
        assert await answer(gate, password=b"new") is None

    play(test)


def test_a_password_that_is_changed_while_it_is_checked_lets_no_client_in(threads):
    async def test(gate):
        threads.go.clear()
        waiting = asyncio.ensure_future(answer(gate))
        await until(lambda: threads.checked)
        gate.accounts.kept[b"shop"] = ()
        threads.go.set()
        assert await waiting == WRONG

    play(test)


def test_a_crowd_with_the_same_password_costs_one_check(threads):
    async def test(gate):
        threads.go.clear()
        crowd = [asyncio.ensure_future(answer(gate)) for _ in range(500)]
        await asyncio.sleep(0)  # now all have asked
        threads.go.set()
        assert set(await asyncio.gather(*crowd)) == {None}
        assert threads.checked == [b"secret"]

    play(test)


def test_few_passwords_wait_and_more_are_told_to_come_again(threads):
    async def test(gate):
        threads.go.clear()
        room = logins.CHECKS_MAX + logins.WAITING_MAX
        crowd = [
            asyncio.ensure_future(answer(gate, password=b"%d" % n, address=f"10.0.{n}.1"))
            for n in range(room)
        ]
        await until(lambda: len(threads.checked) >= logins.CHECKS_MAX)
        await asyncio.sleep(0.01)  # and no more begin
        assert len(threads.checked) == logins.CHECKS_MAX
        late = await answer(gate, password=b"late", address="10.1.0.1")
        assert late == b"TRYAGAIN too many passwords are being checked; nothing was done"
        threads.go.set()
        assert set(await asyncio.gather(*crowd)) == {WRONG}
        assert await answer(gate, address="10.1.0.1") is None

    play(test)


@pytest.mark.parametrize(
    ("address", "neighbour", "stranger"),
    [
        ("1.2.3.4", "1.2.3.4", "1.2.3.5"),
        ("2001:db8:0:1::1", "2001:db8:0:1:ffff::2", "2001:db8:0:2::1"),
        ("::ffff:1.2.3.4", "1.2.3.4", "::ffff:1.2.3.5"),
        ("fe80::1%eth0", "fe80::2%eth1", "fe80:0:0:1::1"),
    ],
)
def test_one_address_takes_few_of_the_places(threads, address, neighbour, stranger):
    async def test(gate):
        threads.go.clear()
        crowd = [
            asyncio.ensure_future(answer(gate, password=b"%d" % n, address=address))
            for n in range(logins.WAITING_PER_ADDRESS_MAX)
        ]
        await asyncio.sleep(0)
        assert (await answer(gate, password=b"one more", address=neighbour)).startswith(b"TRYAGAIN")
        other = asyncio.ensure_future(answer(gate, address=stranger))
        threads.go.set()
        assert await other is None
        await asyncio.gather(*crowd)

    play(test)


def test_a_login_that_joins_a_running_check_counts_against_the_newest_passwords(threads):
    async def test(gate):
        threads.go.clear()
        early = asyncio.ensure_future(answer(gate, b"bob", b"new"))
        await until(lambda: threads.checked)
        gate.accounts.kept[b"bob"] = (hash_password(b"new"),)
        late = asyncio.ensure_future(answer(gate, b"bob", b"new"))
        await asyncio.sleep(0)
        threads.go.set()
        assert await late is None
        await early

    play(test)


def test_an_address_that_guesses_has_to_pause_and_known_passwords_still_get_in(threads, monkeypatch):
    async def test(gate):
        assert await answer(gate) is None
        for number in range(logins.FAILURES_PER_ADDRESS_MAX):
            assert await answer(gate, password=b"%d" % number) == WRONG
        refused = b"TRYAGAIN too many wrong passwords came from this address; nothing was done"
        assert await answer(gate, password=b"more") == refused
        assert await answer(gate, password=b"0") == WRONG
        assert await answer(gate, b"alice", b"wonder") == refused  # good, but not known yet
        assert b"more" not in threads.checked
        assert await answer(gate) is None
        assert await answer(gate, b"alice", b"wonder", address="4.3.2.1") is None
        assert await answer(gate, b"alice", b"wonder") is None
        monkeypatch.setattr(gate, "_failures", {"1.2.3.4": (99, gate._loop.time())})  # time goes by
        assert await answer(gate, password=b"more") == WRONG

    play(test)


def test_failures_of_few_addresses_are_remembered(threads, monkeypatch):
    monkeypatch.setattr(logins, "ADDRESSES_MAX", 3)

    async def test(gate):
        for number in range(6):
            assert await answer(gate, password=b"%d" % number, address=f"1.1.1.{number}") == WRONG
        assert list(gate._failures) == ["1.1.1.3", "1.1.1.4", "1.1.1.5"]

    play(test)


def test_few_right_pairs_are_remembered(threads, monkeypatch):
    monkeypatch.setattr(logins, "KNOWN_MAX", 1)

    async def test(gate):
        for _ in range(2):
            assert await answer(gate) is None
            assert await answer(gate, b"alice", b"wonder") is None
        assert len(threads.checked) == 4
        assert len(gate._known) == 1

    play(test)


def test_a_wrong_password_is_answered_late(threads, monkeypatch):
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.2)

    async def test(gate):
        loop = asyncio.get_running_loop()
        began = loop.time()
        assert await answer(gate, password=b"guess") == WRONG
        assert loop.time() - began >= 0.19

    play(test)


def test_the_password_of_a_client_that_has_gone_is_not_checked(threads):
    async def test(gate):
        threads.go.clear()
        busy = [asyncio.ensure_future(answer(gate, password=b"%d" % n)) for n in range(logins.CHECKS_MAX)]
        await until(lambda: len(threads.checked) == logins.CHECKS_MAX)
        told = []
        gate.log_in("9.9.9.9", b"shop", b"gone", told.append).cancel()
        threads.go.set()
        await asyncio.gather(*busy)
        assert await answer(gate) is None
        assert b"gone" not in threads.checked
        assert told == []

    play(test)


def test_a_check_that_breaks_off_is_no_answer_about_the_password(threads, monkeypatch, capsys):
    def broken(password, hashes):
        raise MemoryError(password)

    monkeypatch.setattr(logins, "matching", broken)

    async def test(gate):
        assert (await answer(gate)).startswith(b"TRYAGAIN the password could not be checked")
        assert gate._failures == {}

    play(test)
    assert capsys.readouterr().err.endswith(" event=login-unchecked message=MemoryError\n")


def test_the_operator_is_told_of_wrong_passwords_and_never_of_names_or_passwords(threads, capsys):
    async def test(gate):
        for _ in range(3):
            await answer(gate, b"hunter1", b"hunter2")
        gate._say()

    play(test)
    err = capsys.readouterr().err
    assert "event=login-refused count=1 last_remote=1.2.3.4\n" in err
    assert "event=login-refused count=2 " in err
    assert "hunter" not in err


def test_a_user_is_looked_up_only_when_the_node_knows_what_the_cluster_knows(threads):
    """Else a password that was changed at another node would be right, or wrong, for a moment longer."""

    async def test(gate):
        asked, told = [], []
        gate.confirm = asked.append
        gate.log_in("1.2.3.4", b"alice", b"changed", told.append)
        assert not threads.checked
        gate.accounts.kept[b"alice"] = (hash_password(b"changed"),)
        asked.pop()(None)
        while not told:  # noqa: ASYNC110
            await asyncio.sleep(0)
        assert told == [None]
        no_leader = ErrorReply(b"CLUSTERDOWN no leader")
        gate.log_in("1.2.3.4", b"alice", b"changed", told.append)
        asked.pop()(no_leader)
        assert told[1:] == [no_leader]
        assert await answer(gate, b"default", b"operator") is None, "the operator needs no leader"

    play(test)
