"""Which keys clients change on one server of the source while it is copied: its keyspace events tell."""

from __future__ import annotations

import threading
import time
from typing import Final

from balsadb.cli.migration.server import RETRY_SECONDS, Server, SourceError, SourceUnreachable
from balsadb.client.ask import Line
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

    def __init__(self, server: Server, only: int | None) -> None:
        """`only` is the database to follow; None for all."""
        self._server = server
        self._pattern = f"__keyspace@{'*' if only is None else only}__:*"
        self._changed: set[tuple[int, bytes]] = set()
        self._lock = threading.Condition()
        self._stopping = False
        self._before: str | None = None
        """The setting that the server had, while it has to be put back."""
        self._heard_until = 0.0
        """All events before this moment have arrived."""
        self._counters: list[str | None] = []
        self._has_gap = False
        self._refusal: BalsaError | None = None
        """Why it is of no use to wait for events."""

    def start(self) -> None:
        """Begin. Raises CommandError when the server does not let its settings be changed."""
        self._counters = self._read_counters()
        self._before = self._read_setting()
        try:
            self._enable_events()
        except CommandError:
            self._before = None
            raise
        threading.Thread(target=self._run, name="following", daemon=True).start()
        if not self._wait_for_events():
            raise CommandError("the source does not let anyone subscribe to its events")

    def take_gap(self) -> bool:
        """Tell whether changes since the last call may have been missed."""
        was_enabled = self._enable_events()
        is_heard = self._wait_for_events()
        before, self._counters = self._counters, self._read_counters()
        with self._lock:
            has_gap, self._has_gap = self._has_gap, False
        return has_gap or not was_enabled or not is_heard or before != self._counters

    def _read_setting(self) -> str:
        told = self._server.ask(0, "CONFIG", "GET", SETTING)
        if not told:
            raise CommandError(f"it does not tell its {SETTING}")
        classes: str = told[1].decode()
        return classes

    def _enable_events(self) -> bool:
        """Have the server publish its events; return whether it did already."""
        classes = self._read_setting()
        if set(NEEDED) <= set(classes):
            return True
        self._server.ask(0, "CONFIG", "SET", SETTING, "".join(dict.fromkeys(classes + NEEDED)))
        return False

    def _read_counters(self) -> list[str | None]:
        """Return figures that change when a command changes keys without events."""
        facts = self._server.info("commandstats")
        return [facts.get(f"cmdstat_{name}") for name in WITHOUT_EVENTS]

    def _wait_for_events(self) -> bool:
        """Wait for the events of all changes until now; False when the server does not send them."""
        now = time.monotonic()
        with self._lock:
            self._lock.wait_for(lambda: self._heard_until >= now or self._refusal, self._server.seconds)
            if isinstance(self._refusal, SourceError):
                raise self._refusal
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
        """End, and put the server's setting back. Raises SourceUnreachable when that fails."""
        self._stopping = True
        if self._before is not None and not set(NEEDED) <= set(self._before):
            before, self._before = self._before, None
            try:
                self._server.reset(SETTING, before)
            except SourceUnreachable:
                raise SourceUnreachable(
                    f"{self._server.name} keeps publishing events until: CONFIG SET {SETTING} '{before}'"
                ) from None

    def _run(self) -> None:
        while not self._stopping:
            try:
                with self._server.connect() as line:
                    line.ask(["PSUBSCRIBE", self._pattern], time.monotonic() + self._server.seconds)
                    while not self._stopping:
                        self._receive(line)
                        time.sleep(PING_SECONDS)
            except BalsaError as error:
                is_final = isinstance(error, CommandError | SourceError)
                with self._lock:
                    self._has_gap = True
                    self._refusal = error if is_final else None
                    self._lock.notify_all()
                time.sleep(RETRY_SECONDS)

    def _receive(self, line: Line) -> None:
        """Take the events that come before the answer to a PING."""
        asked = time.monotonic()
        message = line.ask(["PING"], asked + self._server.seconds)
        while message != [b"pong", b""]:
            self._note(message)
            message = line.receive(time.monotonic() + self._server.seconds)
        with self._lock:
            self._heard_until, self._refusal = asked, None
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
