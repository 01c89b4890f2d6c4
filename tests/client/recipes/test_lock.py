"""Locks: what `threading`, redis-py and kazoo let people expect, and what their users have reported."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import BlockingClerk, Clerk, LeaseLost, UsageError
from kit.waiting import wait_until


@pytest.mark.alone
def test_one_holder_at_a_time_and_tokens_that_rise(clerk, other):
    with clerk.lock("l") as lock:
        first = lock.token
        assert lock.held
        assert other.lock("l").locked()
        assert not other.lock("l").acquire(blocking=False)
        begin = time.monotonic()
        assert not other.lock("l").acquire(timeout=0.3)
        assert 0.3 <= time.monotonic() - begin < 20
        assert other.lock("another").acquire(blocking=False)
    assert not lock.held
    assert not lock.locked()
    with other.lock("l") as lock:
        assert lock.token > first


def test_tokens_rise_within_one_moment_and_after_everything_was_deleted(clerk):
    tokens = []
    for _ in range(100):
        with clerk.lock("l", renew=False) as lock:
            tokens.append(lock.token)
    clerk.execute("FLUSHALL")
    with clerk.lock("l") as lock:
        tokens.append(lock.token)
    assert tokens == sorted(set(tokens))


@pytest.mark.alone
def test_a_waiting_client_gets_it_as_soon_as_it_is_free(clerk, other):
    lock, waiting = clerk.lock("l", ttl=60), other.lock("l", ttl=60)
    lock.acquire()
    with ThreadPoolExecutor() as threads:
        got = threads.submit(waiting.acquire)
        time.sleep(0.5)
        begin = time.monotonic()
        lock.release()
        assert got.result(5)
        assert time.monotonic() - begin < 1
    waiting.release()


def test_a_client_that_takes_it_again_and_again_leaves_it_to_others(clerk, other):
    greedy, taken, ended = clerk.lock("l"), 0, threading.Event()

    def take():
        nonlocal taken
        while not ended.is_set():
            with greedy:
                taken += 1

    with ThreadPoolExecutor() as threads:
        taking = threads.submit(take)
        try:
            wait_until(lambda: taken, 10)
            for _ in range(10):
                before = taken
                with other.lock("l"):
                    assert taken - before < 20
        finally:
            ended.set()
        taking.result(5)


@pytest.mark.alone
def test_it_is_renewed_while_it_is_held(clerk, other):
    with clerk.lock("l", ttl=0.6):  # which nothing else refers to
        gc.collect()
        assert not other.lock("l").acquire(timeout=1.5)


@pytest.mark.alone
def test_a_lease_that_is_not_renewed_ends_and_release_says_so(clerk, other):
    lock = clerk.lock("l", ttl=0.3, renew=False)
    lock.acquire()
    with other.lock("l", ttl=20) as others:
        assert not lock.held
        with pytest.raises(LeaseLost, match="lock 'l'"):
            lock.release()
        assert others.locked()
        others.extend()
    with pytest.raises(UsageError, match="not held"):
        lock.release()


def test_an_attempt_that_fails_leaves_nothing_behind(clerk, other):
    with clerk.lock("l"):
        for _ in range(3):
            assert not other.lock("l", ttl=60).acquire(blocking=False)
            assert not other.lock("l", ttl=60).acquire(timeout=0.05)
    assert other.lock("l").acquire(blocking=False)


@pytest.mark.alone
def test_extending_makes_a_lease_longer_and_never_shorter(clerk):
    lock = clerk.lock("l", ttl=0.5, renew=False)
    lock.acquire()
    lock.extend(30)
    lock.extend(0.1)
    time.sleep(0.7)
    lock.extend()
    lock.release()
    lock = clerk.lock("l", ttl=0.1, renew=False)
    lock.acquire()
    time.sleep(0.3)
    with pytest.raises(LeaseLost):
        lock.extend()


@pytest.mark.alone
def test_losing_it_is_told_at_once_and_at_the_end(clerk):
    lost = threading.Event()
    lock = clerk.lock("l", ttl=0.6, on_lost=lost.set)
    lock.acquire()
    clerk.execute("FLUSHALL")
    assert lost.wait(2)
    assert not lock.held
    with pytest.raises(LeaseLost):
        lock.release()


def test_the_error_of_the_block_is_not_covered_by_a_lost_lease(clerk):
    def fail():
        with clerk.lock("l"):
            clerk.execute("FLUSHALL")
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail()


def test_threads_may_share_one(clerk):
    lock, inside, most = clerk.lock("l"), 0, 0

    def use():
        nonlocal inside, most
        for _ in range(5):
            with lock:
                inside += 1
                most = max(most, inside)
                time.sleep(0.001)
                inside -= 1

    with ThreadPoolExecutor(8) as threads:
        for used in [threads.submit(use) for _ in range(8)]:
            used.result(30)
    assert most == 1


@pytest.mark.alone
def test_a_thread_whose_lease_was_lost_neither_has_nor_releases_that_of_the_next(clerk):
    lock = clerk.lock("l", ttl=0.3, renew=False)
    lock.acquire()
    token = lock.token
    with ThreadPoolExecutor() as threads:
        assert threads.submit(lock.acquire).result(5)
        assert lock.token == token
        with pytest.raises(LeaseLost):
            lock.release()
        lock.release()


def test_a_lease_ends_although_freezegun_has_stopped_the_clock(clerk, other, monkeypatch):
    frozen = time.monotonic()
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: frozen)
        lock = clerk.lock("l", ttl=0.3, renew=False)
        lock.acquire()
        assert other.lock("l").acquire()
        assert not lock.held


def test_wrong_use_gets_a_sentence(clerk, servers):
    for ttl in (0, -1, "10", None, True, float("inf"), float("nan")):
        with pytest.raises(UsageError, match="ttl"):
            clerk.lock("l", ttl=ttl)
    with pytest.raises(UsageError, match="not held"):
        clerk.lock("l").token  # noqa: B018
    with pytest.raises(UsageError, match="async with"), Clerk(servers).lock("l"):
        pass


@pytest.mark.alone
def test_an_answer_that_comes_after_the_lease_is_asked_for_again(clerk, started):
    lock = clerk.lock("l", ttl=0.3)
    started.pause(1)
    with ThreadPoolExecutor() as threads:
        taking = threads.submit(lock.acquire)
        time.sleep(0.6)
        started.resume(1)
        assert taking.result(5)
        assert lock.held
        lock.release()


def test_names_that_are_no_text(servers):
    with BlockingClerk(servers, decode_responses=True) as clerk, ThreadPoolExecutor() as threads:
        with clerk.lock(b"\xff"):
            waiting = threads.submit(clerk.lock(b"\xff").acquire, timeout=5)
            time.sleep(0.2)
        assert waiting.result(5)


@pytest.mark.alone
def test_with_asyncio(servers):
    async def run():
        async with Clerk(servers, decode_responses=True) as clerk, Clerk(servers) as other:
            lost = asyncio.Event()
            async with clerk.lock("l", ttl=0.6, on_lost=lost.set) as lock:
                assert await lock.locked()
                assert not await other.lock("l").acquire(timeout=1.2)
                waiting = [asyncio.create_task(clerk.lock("l").acquire(timeout=5)) for _ in range(3)]
                await asyncio.sleep(0.2)
                assert lock.held
            done, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            assert len(done) == 1
            assert not lost.is_set()
            lock = other.lock("m", ttl=0.6, on_lost=lost.set)
            await lock.acquire()
            await clerk.delete("balsadb:lock:m")
            await asyncio.wait_for(lost.wait(), 2)
            with pytest.raises(LeaseLost):
                await lock.release()
            for task in waiting:
                task.cancel()

    asyncio.run(run())


def test_a_task_that_is_cancelled_at_any_moment_leaves_nothing(servers):
    async def use(lock):
        async with lock:
            await asyncio.sleep(0.002)

    async def run():
        async with Clerk(servers) as clerk:
            for number in range(60):
                task = asyncio.create_task(use(clerk.lock("l", ttl=60)))
                await asyncio.sleep(number * 0.0004)
                task.cancel()
                await asyncio.wait([task])
                assert await clerk.lock("l").acquire(timeout=5), number
                await clerk.delete("balsadb:lock:l")

    asyncio.run(run())


def test_a_release_that_is_cancelled_is_done(servers):
    async def run():
        async with Clerk(servers) as clerk, Clerk(servers) as other:
            for turns in range(8):
                lock = clerk.lock("l", ttl=60)
                await lock.acquire()
                release = asyncio.create_task(lock.release())
                for _ in range(turns):
                    await asyncio.sleep(0)
                release.cancel()
                await asyncio.wait([release])
                if not turns:  # cancelled before it began
                    assert lock.held
                    await lock.release()
                again = other.lock("l")
                assert await again.acquire(timeout=5)
                await again.release()

    asyncio.run(run())


def test_a_task_that_is_cancelled_while_it_waits_passes_its_message_on(servers):
    async def run():
        async with Clerk(servers) as clerk, Clerk(servers) as other:
            for number in range(4):
                lock = clerk.lock("l", ttl=60)
                await lock.acquire()
                first = asyncio.create_task(other.lock("l").acquire())
                await asyncio.sleep(0.05)
                second = asyncio.create_task(clerk.lock("l", ttl=60).acquire())
                await asyncio.sleep(0.05)
                release = asyncio.create_task(lock.release())
                await asyncio.sleep(number * 0.004)
                first.cancel()
                await asyncio.wait([first, release])
                if not first.cancelled():
                    await clerk.delete("balsadb:lock:l")
                    second.cancel()
                    await asyncio.wait([second])
                else:
                    assert await asyncio.wait_for(second, 5)
                await clerk.execute("FLUSHALL")

    asyncio.run(run())


PROGRAM = """
import os, sys, time
from balsadb import BlockingClerk
lock = BlockingClerk(sys.argv[1]).lock("l", ttl=1)
lock.acquire()
print(lock.token, flush=True)
sys.stdin.readline()
print(lock.held, flush=True)
try:
    lock.release()
except Exception as error:
    print(type(error).__name__)
"""


def start(servers):
    command = [sys.executable, "-c", PROGRAM, servers[0]]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    return process, int(process.stdout.readline())


@pytest.mark.alone
def test_the_lock_of_a_process_that_dies_is_free_after_its_time(clerk, servers):
    process, token = start(servers)
    process.kill()
    process.communicate()
    begin = time.monotonic()
    with clerk.lock("l", ttl=60) as lock:
        assert lock.token > token
        assert time.monotonic() - begin < 20


@pytest.mark.alone
def test_a_process_that_was_paused_past_its_lease_knows(clerk, servers):
    process, token = start(servers)
    process.send_signal(signal.SIGSTOP)
    with clerk.lock("l") as lock:
        assert lock.token > token
        process.send_signal(signal.SIGCONT)
        assert process.communicate("go on\n", timeout=10)[0] == "False\nLeaseLost\n"
        lock.extend()


@pytest.mark.alone
@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
def test_a_child_has_locks_of_its_own(servers):
    """In a process of its own, since this one has threads."""
    program = """
import os, sys, time
from balsadb import BlockingClerk
clerk = BlockingClerk(sys.argv[1])
used = clerk.lock("l", ttl=1)
with used:
    child = os.fork()
    if child:
        time.sleep(0.5)
    else:
        assert not used.held and not clerk.lock("l").acquire(blocking=False)
if child == 0:
    assert not clerk.lock("l").acquire(blocking=False)  # the child has left the block, the parent has not
    with clerk.lock("m", ttl=0.6) as lock, used:
        time.sleep(1)
        assert lock.held and used.held
    os._exit(0)
_, status = os.waitpid(child, 0)
assert status == 0
"""
    # Python 3.12 warns of forks where there are threads.
    command = [sys.executable, "-W", "ignore", "-c", program, servers[0]]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.alone
def test_a_clerk_that_is_closed_with_a_lock(servers, other):
    with BlockingClerk(servers) as clerk:
        clerk.lock("l", ttl=0.5).acquire()
    assert other.lock("l").acquire(timeout=3)


def test_a_block_that_another_thread_ends_leaves_the_next_holders_lease(clerk, other):
    lock = clerk.lock("l", ttl=60)
    with ThreadPoolExecutor(1) as first, ThreadPoolExecutor(1) as second:
        first.submit(lock.__enter__).result()
        first.submit(lock.release).result()
        second.submit(lock.__enter__).result()
        lock.__exit__(None, None, None)
        assert other.lock("l").locked()
        second.submit(lock.__exit__, None, None, None).result()
    assert not other.lock("l").locked()


def test_a_block_releases_what_a_helper_task_has_released_and_acquired_for_it(servers):
    async def let_others_in(lock):
        await lock.release()
        await lock.acquire()

    async def main():
        async with Clerk(servers) as clerk:
            async with clerk.lock("l", ttl=60) as lock:
                await asyncio.gather(let_others_in(lock))
                assert lock.held
            assert not await lock.locked()

    asyncio.run(main())
