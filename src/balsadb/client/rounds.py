"""Runs a blocking command as a series of shorter ones, which survive a move to another server.

Between two rounds the session can be renewed. A stream position `$` means "after the last entry" only at the
moment when a server first sees it, so it is replaced by that entry's id before the first round.
"""

from __future__ import annotations

from math import inf
from typing import Any, Final

from balsadb.client.call import ClerkOptions
from balsadb.client.encoding import Command, Kind, command, to_bytes
from balsadb.client.operations import Wait
from balsadb.client.session import RENEWALS
from balsadb.kv.protocol.reply import NullArray

WAIT_LEFT_MIN: Final = 0.01
"""A blocking command is not reissued with less than this many seconds left."""
EARLY_SECONDS: Final = 0.1
"""A round that ends empty this long before its timeout was ended by CLIENT UNBLOCK."""


class Rounds:
    """One run of a blocking command. Send `command`, and report its outcome, until `command` is None."""

    def __init__(self, wait: Wait, options: ClerkOptions, now: float) -> None:
        self._wait = wait.copy()
        self._longest = min(options.wait_interval, options.session_ttl / RENEWALS)
        self._end = now + wait.seconds
        self._round_end = now
        self._unresolved = _open_ended(wait.words)
        """The positions of the arguments `$` that are yet to be replaced, each with that of its key."""
        self.command: Command | None = self._next(wait.seconds, now)
        """The command to send next; None once the last outcome reported is the final one."""

    @property
    def is_resolving(self) -> bool:
        """Tell whether `command` only reads the id of a stream's last entry."""
        return bool(self._unresolved)

    def answered(self, reply: Any, now: float) -> None:
        """Report the reply to `command`."""
        left = self._end - now
        if self._unresolved:
            place, _ = self._unresolved.pop()
            self._wait.words[place] = reply[0][0] if reply else b"0-0"
            self.command = self._next(left, now)
            return
        is_empty = reply is None or isinstance(reply, NullArray)
        timed_out = is_empty and now >= self._round_end - EARLY_SECONDS
        self.command = self._next(left, now) if timed_out and left > WAIT_LEFT_MIN else None

    def refused(self, now: float) -> None:
        """Report an error reply to `command`."""
        if self._unresolved:
            # The user may not run XREVRANGE, or XREAD will fail too. A second round from `$` could miss
            # entries.
            self._unresolved.clear()
            self._longest = inf
            self.command = self._next(self._end - now, now)
        else:
            self.command = None

    def _next(self, left: float, now: float) -> Command:
        if self._unresolved:
            key = self._wait.words[self._unresolved[-1][1]]
            return command(Kind.READ, b"XREVRANGE", key, b"+", b"-", b"COUNT", 1)
        seconds = min(left, self._longest)
        self._round_end = now + seconds
        return self._wait.command(seconds)


def _open_ended(words: list[object]) -> list[tuple[int, int]]:
    """Return the position of each `$` of an XREAD, with the position of its key."""
    if to_bytes(words[0]).upper() != b"XREAD":
        return []
    argv = [to_bytes(word) for word in words]
    first = [word.upper() for word in argv].index(b"STREAMS") + 1
    count, odd = divmod(len(argv) - first, 2)
    return [(at, at - count) for at in range(first + count, len(argv)) if argv[at] == b"$" and not odd]
