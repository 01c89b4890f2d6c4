"""The socket I/O of `BlockingClerk`, which threads share.

This module decides which thread uses the `Router` and its `Poller`. One of the threads that await a
reply acts as the worker and does the I/O for all; the others sleep until their reply is in or they become the
worker. So many threads share one connection, and no background thread is needed.

A signal handler or `__del__` can interrupt a thread anywhere, even while it holds the lock, and then use the
Clerk itself. To detect this re-entry, `Sockets` tracks which threads are inside it.
"""

from __future__ import annotations

import contextlib
import os
import selectors
import threading
import time
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import Command
from balsadb.client.transport.fork import tell_when_forked
from balsadb.client.transport.poller import Poller
from balsadb.client.transport.sleepers import Sleepers
from balsadb.errors import NotApplied, OutcomeUnknown

if TYPE_CHECKING:
    from collections.abc import Callable
    from ssl import SSLContext

INTERRUPTED = "another thread was interrupted while it used the Clerk"


class Sockets:
    """Drives one `Router` with non-blocking sockets, on behalf of any number of threads."""

    def __init__(self, core: Router, tls: Callable[[], SSLContext] | None) -> None:
        self.core = core
        self.process = os.getpid()
        """The pid of the owning process; 0 once this object is unusable."""
        self.successor: dict[None, Sockets] = {}
        """Holds the `Sockets` that replaces this one after a fork or an interruption.

        It is a dict, so that racing threads agree on one replacement through `setdefault`.
        """
        self._poller = Poller(core, tls)
        self._lock = threading.RLock()
        """Guards the core and the connections. It is not held while a thread waits."""
        self._sleepers = Sleepers()
        """Woken when calls finish or the worker thread leaves."""
        self._inside: set[int] = set()
        """Threads that are in `call` or `close`."""
        self._worker = 0
        """Id of the thread that currently does the I/O for all threads; 0 for none."""
        self._asked_to_close = False
        """True if `close` was called re-entrantly; the close happens when the interrupted call ends."""
        self._is_damaged = False
        """True if an exception has interrupted a change of the core outside the worker thread."""
        tell_when_forked(self)

    # ------------------------------------------------------------------ calls

    @property
    def is_entered(self) -> bool:
        """Tell whether this thread is inside `call` or `close`, which a signal handler may re-enter."""
        return threading.get_ident() in self._inside

    @property
    def is_idle(self) -> bool:
        """Tell whether no thread is inside `call` or `close`."""
        return not self._inside

    def call(self, commands: Sequence[Command], deadline: float) -> list[Call]:
        """Send commands and wait until all are done; return a `Call` with the outcome of each."""
        me = threading.get_ident()
        calls: list[Call] = []
        is_submitting = False
        try:
            self._inside.add(me)
            with self._lock:
                ordered = len(commands) > 1
                is_submitting = True
                try:
                    calls.extend(self.core.submit(command, deadline, None, ordered) for command in commands)
                except NotApplied:
                    for call in calls:  # under the lock, or another thread would send them
                        self.core.abandon(call)
                    raise
                is_submitting = False
                self._wake()
            self._finish(calls, me)
        except BaseException as error:
            self._unlock()
            if is_submitting and not isinstance(error, NotApplied):
                self._give_up()
            elif self.process:
                with self._lock:
                    for call in calls:
                        self.core.abandon(call)
                    if not (self._worker or self.core.status.has_calls):
                        self.core.stop_abandoned_reads()
                        self._poller.perform(self.core.actions(time.monotonic()))
            raise
        finally:
            self._inside.discard(me)
            if self._asked_to_close:
                self.close()
        return calls

    @property
    def has_long_read(self) -> bool:
        """See `Status.has_long_read`."""
        try:
            with self._lock:
                return self.core.status.has_long_read
        except BaseException:
            self._unlock()
            raise

    def close(self, ends_session: bool = True) -> None:
        """Fail the pending calls, and close the session and the connections. Safe to call twice.

        Without `ends_session` the session is left to expire, so that nothing waits for a server.
        """
        if self.is_entered:
            self._asked_to_close = True
            self._wake()
            return
        me = threading.get_ident()
        try:
            self._inside.add(me)
            with self._lock:
                closing = (
                    self.core.end_session(time.monotonic()) if ends_session and not self._worker else None
                )
            if closing is not None:
                self._finish([closing], me)
            with self._lock:
                self.core.stop_waiting(time.monotonic())
                self.core.close()
            self._after_worker(self._poller.close)
        except BaseException:
            self._unlock()
            self._give_up()
            raise
        finally:
            self._inside.discard(me)

    def _unlock(self) -> None:
        """Release the lock if this thread holds it: in Python 3.14, an interrupted `with` can keep it."""
        with contextlib.suppress(RuntimeError):
            self._lock.release()

    def _give_up(self) -> None:
        """Fail the calls of all threads, because the core may be inconsistent."""
        self._is_damaged = True
        self._after_worker(self._let_go)

    def _after_worker(self, action: Callable[[], None]) -> None:
        """Wake the worker thread, and run `action` under the lock once it has left."""
        while True:
            with self._lock:
                if not self._worker:
                    action()
                    return
                self._wake()
                sleep = self._sleepers.add()
            sleep()

    def _let_go(self) -> None:
        """Abandon this object permanently, and close its file descriptors.

        Nothing is sent to the servers: after a fork the connections belong to the parent.
        """
        self.process = 0
        self._poller.close()

    # ------------------------------------------------------------------ the worker thread

    def _finish(self, calls: list[Call], me: int) -> None:
        """Wait until `calls` are done. If no other thread is doing the I/O, do it in this one."""
        try:
            while True:
                with self._lock:
                    if not self.process:
                        raise OutcomeUnknown(INTERRUPTED)
                    if _are_done(calls):
                        return
                    if not self._worker:
                        self._worker = me
                        break
                    sleep = self._sleepers.add()
                sleep()
            self._work(calls)
        finally:
            if self._worker == me:  # `_work` was interrupted
                with self._lock:
                    self._resign()

    def _resign(self) -> None:
        """Let another thread become the worker. If this is interrupted, `_finish` repeats it."""
        self._sleepers.wake()
        self._worker = 0

    def _work(self, calls: list[Call]) -> None:
        """Do the I/O of all threads until `calls` are done."""
        # Poll once before sending, to notice connections that closed while idle. A write sent on a dead
        # connection would needlessly have an unknown outcome.
        seconds: float | None = 0.0
        while True:
            ready = self._poller.selector.select(seconds)
            with self._lock:
                try:
                    self._step(ready)
                except BaseException:
                    # A KeyboardInterrupt may have left the core or the connections inconsistent, so abandon
                    # them.
                    self._let_go()
                    raise
                if _are_done(calls):
                    self._resign()
                    return
                wake = self.core.wake_at()
            seconds = None if wake is None else max(0.0, wake - time.monotonic())

    def _step(self, ready: Iterable[tuple[selectors.SelectorKey, int]]) -> None:
        """Handle the ready sockets, and perform the core's actions."""
        if self._is_damaged:
            raise OutcomeUnknown(INTERRUPTED)
        core = self.core
        self._poller.handle(ready)
        if self._asked_to_close:
            core.close()
        now = time.monotonic()
        core.tick(now)
        self._poller.perform(core.actions(now))
        if core.finished():
            self._sleepers.wake()

    def _wake(self) -> None:
        if self._worker:
            self._poller.wake()


def _are_done(calls: list[Call]) -> bool:
    return not calls or (calls[-1].done and all(call.done for call in calls))
