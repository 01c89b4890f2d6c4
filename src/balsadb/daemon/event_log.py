"""The node's event log: one line on standard error for each event that an operator may ask about.

    time=2026-11-25T20:14:09.123Z level=info node=1 event=role role=leader term=7 reason="elected in term 7"

With `--log-format json` each line is a JSON object with the same fields. It is called the event log because
"the log" means the Raft log. It never contains client commands, keys, values or secrets, and has no line per
request. The one exception is text that a script passes to `redis.log`.

* Untrusted input can't inject lines or terminal escapes: everything but printable ASCII is escaped, and long
  values are truncated.
* Each kind of event is rate-limited to a burst of `BURST` lines, then one per second. The next line of that
  kind reports the number of suppressed lines in `left_out`.
* A line that can't be written without blocking is dropped, and counted in `lost_lines` of the next one: a
  slow log reader must not stall the node.
"""

from __future__ import annotations

import json
import logging
import os
import re
import select
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Final, Literal

from balsadb.raft.types import NO_NODE, NodeId

TEXT: Final = "text"
JSON: Final = "json"
BURST: Final = 30
"""Burst size of the rate limit, per kind of event."""
LINES_PER_SECOND: Final = 1.0
"""Refill rate of the rate limit, per kind of event."""
LINE_BYTES_MAX: Final = 4096
"""Limit on the length of a line. A pipe that polls as writable accepts this many bytes without blocking."""
VALUE_CHARACTERS: Final = (3000, 1000, 300, 60)
"""Values are truncated to the first of these lengths with which the line fits.

The middle is cut out, because a traceback ends with the most important part.
"""

type Level = Literal["info", "warning", "error"]
type Value = str | int | float | bool | Sequence[int] | None
"""The value of a field; a field whose value is None is omitted."""

_BARE = re.compile(r"[A-Za-z0-9_.:/,+@%\[\]-]+\Z")
"""Matches strings that need no quotes."""


class EventLog:
    """Writes a node's event log: one rate-limited line of text or JSON for each event."""

    def __init__(
        self,
        write: Callable[[str], bool] | None = None,
        wall: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """`write` outputs a line and returns whether it succeeded. `wall` and `monotonic` return seconds."""
        self.muted = False
        """True while a simulated node runs, whose events must not appear in this process's log."""
        self.shard: str | None = None
        """The shard that each line names, if the nodes of a service share the log."""
        self._write = write or _write_to_standard_error
        self._wall = wall
        self._monotonic = monotonic
        self._format = TEXT
        self._node: NodeId = NO_NODE
        self._kinds: dict[str, _Kind] = {}
        """Rate limiters by event name. The names are fixed in the source, so the dict stays small."""
        self._lost = 0

    def begin(self, node: NodeId, format: str) -> None:
        """Set the node id and the output format. If a process runs several nodes, the id set last is used."""
        self._node, self._format = node, format

    def say(self, event: str, level: Level = "info", /, **fields: Value) -> None:
        """Write one line, subject to the rate limit for this event name."""
        if not self.muted and self._kinds.setdefault(event, _Kind()).take(self._monotonic()):
            self.say_always(event, level, **fields)

    def say_always(self, event: str, level: Level = "info", /, **fields: Value) -> None:
        """Write one line without a rate limit; for events that must not be lost and can't flood the log."""
        if self.muted:
            return
        kind = self._kinds.setdefault(event, _Kind())
        stamp = datetime.fromtimestamp(self._wall(), UTC).isoformat(timespec="milliseconds")
        record: dict[str, Value] = {"time": stamp.replace("+00:00", "Z"), "level": level}
        if self.shard is not None:
            record["shard"] = self.shard
        record["node"] = self._node or None
        record |= {"event": event, **fields}
        record |= {"left_out": kind.left_out or None, "lost_lines": self._lost or None}
        if self._write(self._line({name: value for name, value in record.items() if value is not None})):
            kind.left_out = self._lost = 0
        else:
            self._lost += 1

    def unexpected(self, message: str, error: BaseException | None) -> None:
        """Log an unexpected error with its traceback."""
        trace = "" if error is None else "".join(traceback.format_exception(error))
        self.say("unexpected", "error", message=message, trace=trace or None)

    def caution(self, message: str) -> None:
        """Warn about a setting that is valid but perhaps unintended."""
        self.say("caution", "warning", message=message)

    def _line(self, record: dict[str, Value]) -> str:
        encode = _as_json if self._format == JSON else _as_text
        line = ""
        for limit in VALUE_CHARACTERS:
            line = encode({name: _cut(value, limit) for name, value in record.items()}) + "\n"
            if len(line) <= LINE_BYTES_MAX:
                break
        return line


class _Kind:
    """The token bucket of one kind of event."""

    __slots__ = ("_allowance", "_last", "left_out")

    def __init__(self) -> None:
        self._allowance = float(BURST)
        self._last = 0.0
        self.left_out = 0
        """Lines suppressed since the last one written."""

    def take(self, now: float) -> bool:
        self._allowance = min(float(BURST), self._allowance + (now - self._last) * LINES_PER_SECOND)
        self._last = now
        if self._allowance < 1:
            self.left_out += 1
            return False
        self._allowance -= 1
        return True


def _cut(value: Value, limit: int) -> Value:
    if not isinstance(value, str):
        return value
    # A file name need not be valid Unicode; such characters are escaped.
    value = value.encode(errors="backslashreplace").decode()
    return value if len(value) <= limit else f"{value[: limit // 2]} ... {value[-(limit // 2) :]}"


def _as_json(record: dict[str, Value]) -> str:
    return _ascii({name: list(v) if _is_list(v) else v for name, v in record.items()})  # type: ignore[arg-type]


def _as_text(record: dict[str, Value]) -> str:
    return " ".join(f"{name}={_text(value)}" for name, value in record.items())


def _text(value: Value) -> str:
    if _is_list(value):
        value = ",".join(map(str, value))  # type: ignore[arg-type]
    if isinstance(value, str):
        return value if _BARE.match(value) else _ascii(value)
    return _ascii(value)


def _is_list(value: Value) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _ascii(value: object) -> str:
    # DEL is the one control character that JSON lets through.
    return json.dumps(value).replace("\x7f", "\\u007f")


def _write_to_standard_error(line: str) -> bool:
    try:
        number = sys.stderr.fileno()
    except OSError, ValueError:  # sys.stderr was replaced by an object without a descriptor
        sys.stderr.write(line)
        return True
    try:
        poll = select.poll()
        poll.register(number, select.POLLOUT)
        # Write to the descriptor, not to `sys.stderr`. If the pipe is closed, unwritten data would stay in
        # the stream's buffer and make Python exit with status 120.
        return bool(poll.poll(0)) and os.write(number, line.encode()) > 0
    except OSError:
        return False  # the reader is gone


class Forwarded(logging.Handler):
    """Forwards library log records without their messages, which may contain untrusted input."""

    def emit(self, record: logging.LogRecord) -> None:
        """Log a `logging` record's logger name, level and exception type."""
        kind = record.exc_info[0].__name__ if record.exc_info and record.exc_info[0] else None
        event_log.say("library", "warning", source=record.name, log_level=record.levelname, error=kind)


def forward_logging() -> None:
    """Redirect library logging to the event log. This is process-wide, so a `Node` does not call it."""
    for name in ("aiohttp", "asyncio"):
        logger = logging.getLogger(name)
        logger.handlers, logger.propagate = [Forwarded(logging.WARNING)], False


event_log: Final = EventLog()
"""The event log of this process."""
