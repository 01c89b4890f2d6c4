"""Which keys clients of a Redis change while it is copied: its keyspace events tell."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from typing import Final

from balsadb.cli.migration.source import ANSWER_SECONDS, RETRY_SECONDS, Source
from balsadb.client.ask import Line, parse_info
from balsadb.errors import BalsaError, CommandError

SETTING: Final = "notify-keyspace-events"
NEEDED: Final = "KA"
"""Events by the name of the key, of all commands."""
CHANGED_MAX: Final = 1_000_000
"""Keys that are remembered. With more everything is compared once more."""
PING_SECONDS: Final = 0.05
WITHOUT_EVENTS: Final = "flushall", "flushdb", "swapdb"
"""Commands that change whole databases and cause no event."""


class Follower:
    """Notes what is changed, in a thread, between `start` and `stop`."""

    def __init__(self, source: Source) -> None:
        self._source = source.copy()
        self._changed: set[tuple[int, bytes]] = set()
        self._lock = threading.Condition()
        self._stopping = False
        self._before = ""
        self._heard_until = 0.0
        """All events before this moment have arrived."""
        self._counters: list[str | None] = []
        self._has_gap = False
        self._is_refused = False
        """Whether the user may not subscribe, so that it is of no use to wait for events."""

    def start(self) -> None:
        """Begin. Raises CommandError when this Redis does not let its settings be changed."""
        self._counters = self._read_counters()
        self._before = self._enable_events()
        threading.Thread(target=self._run, name="following", daemon=True).start()
        if not self._wait_for_events():
            self.stop()
            raise CommandError("the Redis does not let anyone subscribe to its events")

    def take_gap(self) -> bool:
        """Tell whether changes since the last call may have been missed."""
        was_enabled = set(NEEDED) <= set(self._enable_events())  # a restart resets the setting
        is_heard = self._wait_for_events()
        before, self._counters = self._counters, self._read_counters()
        with self._lock:
            has_gap, self._has_gap = self._has_gap, False
        return has_gap or not was_enabled or not is_heard or before != self._counters

    def _enable_events(self) -> str:
        """Have the Redis publish its events; return what the setting was."""
        told = self._source.ask("CONFIG", "GET", SETTING)
        if not told:
            raise CommandError(f"it does not tell its {SETTING}")
        classes: str = told[1].decode()
        if not set(NEEDED) <= set(classes):
            self._source.ask("CONFIG", "SET", SETTING, "".join(dict.fromkeys(classes + NEEDED)))
        return classes

    def _read_counters(self) -> list[str | None]:
        """Return figures that change when a command changes keys without events."""
        facts = parse_info(self._source.ask("INFO", "commandstats"))
        return [facts.get(f"cmdstat_{name}") for name in WITHOUT_EVENTS]

    def _wait_for_events(self) -> bool:
        """Wait for the events of all changes until now; False when the Redis does not answer."""
        now = time.monotonic()
        with self._lock:
            self._lock.wait_for(lambda: self._heard_until >= now or self._is_refused, ANSWER_SECONDS)
            return self._heard_until >= now

    def take(self) -> dict[int, list[bytes]]:
        """Return the keys that were changed since the last call, by database."""
        is_heard = self._wait_for_events()
        with self._lock:
            self._has_gap |= not is_heard
            changed, self._changed = self._changed, set()
        by_database: dict[int, list[bytes]] = {}
        for database, key in changed:
            by_database.setdefault(database, []).append(key)
        return by_database

    def stop(self) -> None:
        """End, and leave the Redis' settings as they were."""
        self._stopping = True
        with suppress(BalsaError):
            self._source.ask("CONFIG", "SET", SETTING, self._before)
        self._source.close()

    def _run(self) -> None:
        while not self._stopping:
            try:
                with self._source.copy().connect() as line:
                    line.ask(["PSUBSCRIBE", "__keyspace@*__:*"], time.monotonic() + ANSWER_SECONDS)
                    while not self._stopping:
                        self._receive(line)
                        time.sleep(PING_SECONDS)
            except BalsaError as error:
                with self._lock:
                    self._has_gap = True
                    self._is_refused = isinstance(error, CommandError) and error.code == "NOPERM"
                    self._lock.notify_all()
                time.sleep(RETRY_SECONDS)

    def _receive(self, line: Line) -> None:
        """Take the events that come before the answer to a PING."""
        asked = time.monotonic()
        message = line.ask(["PING"], asked + ANSWER_SECONDS)
        while message != [b"pong", b""]:
            self._note(message)
            message = line.receive(time.monotonic() + ANSWER_SECONDS)
        with self._lock:
            self._heard_until, self._is_refused = asked, False
            self._lock.notify_all()

    def _note(self, message: object) -> None:
        match message:
            case [b"pmessage", _, bytes(channel), _]:
                place, _, key = channel.partition(b"__:")
                with self._lock:
                    if len(self._changed) < CHANGED_MAX:
                        self._changed.add((int(place.removeprefix(b"__keyspace@")), key))
                    else:
                        self._has_gap = True
