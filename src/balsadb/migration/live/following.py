"""Tracks the keys that clients change on one source server, using keyspace notifications.

They keep the copy close to the source. They may miss changes, so they never show that the two are equal.
"""

from __future__ import annotations

import threading
import time
from typing import Final

from balsadb.client.tools.ask import SyncConnection
from balsadb.errors import BalsaError, CommandError
from balsadb.migration.live.key_set import KeySet
from balsadb.migration.live.server import RETRY_SECONDS, Server, SourceError, SourceUnreachable

SETTING: Final = "notify-keyspace-events"
NEEDED: Final = "KA"
"""The required `notify-keyspace-events` flags: keyspace channels (K) for all event classes (A)."""
PING_SECONDS: Final = 0.05
WITHOUT_EVENTS: Final = "flushall", "flushdb", "swapdb"
"""Commands that change whole databases without a notification."""
_REMOVALS: Final = frozenset({b"del", b"hdel", b"expired", b"hexpired", b"evicted"})
"""Events that can occur without a client's write. Valkey also reports `EXPIRE key 0` as `expired`."""


class Follower:
    """Collects changed keys in a background thread between `start` and `stop`."""

    def __init__(self, server: Server, only: int | None) -> None:
        """`only` is the database to follow; None for all."""
        self._server = server
        self._pattern = f"__keyspace@{'*' if only is None else only}__:*"
        self._changed = KeySet()
        self._writes = 0
        self._lock = threading.Condition()
        self._stopping = False
        self._original_setting: str | None = None
        """The source's original `notify-keyspace-events`, until `stop` restores it."""
        self._received_until = 0.0
        """All notifications published before this monotonic time have arrived."""
        self._counters: list[str | None] = []
        self._has_gap = False
        self._fatal_error: BalsaError | None = None
        """A permanent error of the subscription, if any. While it is set, nothing waits for notifications."""

    def start(self) -> None:
        """Enable and subscribe to the source's keyspace notifications. Raises CommandError if denied."""
        self._counters = self._read_counters()
        self._original_setting = self._read_setting()
        try:
            self._enable_events()
        except CommandError:
            self._original_setting = None
            raise
        threading.Thread(target=self._run, name="following", daemon=True).start()
        if not self._wait_for_events():
            raise CommandError("the source does not let anyone subscribe to its events")

    def take_gap(self) -> bool:
        """Return whether changes may have been missed since the last call."""
        was_enabled = self._enable_events()
        is_current = self._wait_for_events()
        before, self._counters = self._counters, self._read_counters()
        with self._lock:
            has_gap, self._has_gap = self._has_gap, False
        return has_gap or not was_enabled or not is_current or before != self._counters

    def _read_setting(self) -> str:
        reply = self._server.ask(0, "CONFIG", "GET", SETTING)
        if not reply:
            raise CommandError(f"it does not tell its {SETTING}")
        classes: str = reply[1].decode()
        return classes

    def _enable_events(self) -> bool:
        """Enable keyspace notifications; return whether they were already enabled."""
        classes = self._read_setting()
        if set(NEEDED) <= set(classes):
            return True
        self._server.ask(0, "CONFIG", "SET", SETTING, "".join(dict.fromkeys(classes + NEEDED)))
        return False

    def _read_counters(self) -> list[str | None]:
        """Return the source's statistics for FLUSHALL, FLUSHDB and SWAPDB, which send no notifications."""
        stats = self._server.info("commandstats")
        return [stats.get(f"cmdstat_{name}") for name in WITHOUT_EVENTS]

    def _wait_for_events(self) -> bool:
        """Wait for the notifications of all changes so far; False on timeout or error."""
        now = time.monotonic()
        with self._lock:
            self._lock.wait_for(
                lambda: self._received_until >= now or self._fatal_error, self._server.seconds
            )
            if isinstance(self._fatal_error, SourceError):
                raise self._fatal_error
            return self._received_until >= now

    def take(self) -> KeySet:
        """Return the keys that were changed since the last call."""
        self._wait_for_events()
        with self._lock:
            changed, self._changed = self._changed, KeySet()
        return changed

    def count_writes(self) -> int:
        """Return how many events so far can only have come from a client's write."""
        self._wait_for_events()
        return self._writes

    def stop(self) -> None:
        """Stop, and restore the source's `notify-keyspace-events`. Raises SourceUnreachable if that fails."""
        self._stopping = True
        if self._original_setting is not None and not set(NEEDED) <= set(self._original_setting):
            before, self._original_setting = self._original_setting, None
            try:
                self._server.reset(SETTING, before)
            except SourceUnreachable:
                raise SourceUnreachable(
                    f"{self._server.name} keeps publishing events until: CONFIG SET {SETTING} '{before}'"
                ) from None

    def _run(self) -> None:
        while not self._stopping:
            try:
                with self._server.connect() as connection:
                    connection.ask(["PSUBSCRIBE", self._pattern], time.monotonic() + self._server.seconds)
                    while not self._stopping:
                        self._receive(connection)
                        time.sleep(PING_SECONDS)
            except BalsaError as error:
                is_final = isinstance(error, CommandError | SourceError)
                with self._lock:
                    self._has_gap = True
                    self._fatal_error = error if is_final else None
                    self._lock.notify_all()
                time.sleep(RETRY_SECONDS)

    def _receive(self, connection: SyncConnection) -> None:
        """Send a PING and process notifications until its reply, which arrives after all earlier ones."""
        asked = time.monotonic()
        message = connection.ask(["PING"], asked + self._server.seconds)
        while message != [b"pong", b""]:
            self._record(message)
            message = connection.receive(time.monotonic() + self._server.seconds)
        with self._lock:
            self._received_until, self._fatal_error = asked, None
            self._lock.notify_all()

    def _record(self, message: object) -> None:
        match message:
            case [b"pmessage", _, bytes(channel), bytes(event)] if event != b"keymiss":
                place, _, key = channel.partition(b"__:")
                with self._lock:
                    self._writes += event not in _REMOVALS
                    self._has_gap |= not self._changed.add(int(place.removeprefix(b"__keyspace@")), key)
