"""Decides whether a WATCH can be carried over to another server. There is no I/O here.

The new connection watches the same keys and repeats the program's reads. If the replies are the same, the
program has decided on current values, and its transaction may proceed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, cast

from balsadb.client.call import Call
from balsadb.client.encoding import READS, Kind
from balsadb.resp.decode import ReplyParser

READS_OF_KEYS: Final = READS.difference(
    b"CLUSTER COMMAND DBSIZE ECHO HSCAN INFO KEYS LASTSAVE PING PUBSUB RANDOMKEY ROLE SCAN SSCAN TIME "
    b"ZSCAN".split()
)
"""Read commands that take keys, and so can be wrapped in a session like writes."""
READ_WHOLE: Final = frozenset(b"EXISTS MGET SDIFF SINTER SUNION".split())
"""Reads whose arguments are all keys."""
WATCHED_MAX: Final = 100
"""Maximum number of commands replayed to revalidate a WATCH after a reconnect."""


def follow(watched: list[Call], call: Call) -> list[Call]:
    """Return the WATCH commands in effect and the reads after them, once `call` has finished."""
    start = call.command.body[:16].upper()
    if b"\r\nEXEC\r\n" in start or b"\r\nUNWATCH\r\n" in start or b"\r\nRESET\r\n" in start:
        return []
    if b"\r\nWATCH\r\n" in start or (watched and call.kind is Kind.READ):
        return [*watched, call][: WATCHED_MAX + 1]
    return watched


def can_compare(watched: list[Call], pending: Iterable[Call]) -> bool:
    """Tell whether a replay of `watched` would reveal a change of any watched key.

    That is not so for a key that was never read. A `pending` read counts, because it is resent after the
    replay.
    """
    if len(watched) > WATCHED_MAX or any(call.error for call in watched):
        return False
    unread: set[bytes] = set()
    for call in [*watched, *pending]:
        name, *words = cast(list[bytes], ReplyParser().feed(call.command.encoded())[-1])
        if name.upper() == b"SELECT" and call.done:
            return False  # the replay would start in the database that was selected last
        if name.upper() == b"WATCH" and call.done:
            unread.update(words)
        elif name.upper() in READS_OF_KEYS:
            unread.difference_update(words if name.upper() in READ_WHOLE else words[:1])
    return not unread
