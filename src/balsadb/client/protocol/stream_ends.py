"""Fixes the position `$` of a blocking XREAD before it is sent, so that a retry misses no entry.

`$` means "after the last entry" at the moment when a node sees the command. The ids of the last entries are
read with XREAD itself, which needs no other permission.
"""

from __future__ import annotations

from typing import Any

from balsadb.client.protocol.command_table import places_of_keys
from balsadb.client.protocol.encoding import Command, Kind, unchecked
from balsadb.client.protocol.operations import Wait
from balsadb.protocol.reply import MapReply


def ask_for_ends(wait: Wait) -> Command | None:
    """Return the command that reads the last entries; None if `wait` has no position that depends on them."""
    keys = [key for _, key in _open_ended(wait.words)]
    words = [b"XREAD", b"COUNT", b"1", b"STREAMS", *keys, *[b"+"] * len(keys)]
    return unchecked(Kind.READ, words) if keys else None


def from_ends(wait: Wait, reply: Any) -> Command:
    """Return the blocking command with fixed positions, given the decoded reply to `ask_for_ends`."""
    streams: Any = reply.pairs if isinstance(reply, MapReply) else reply if isinstance(reply, list) else []
    last = {key: entries[0][0] for key, entries in streams}
    words = list(wait.words)
    for place, key in _open_ended(words):
        if key not in last or words[place] == b"$":
            words[place] = last.get(key, b"0-0")
    return wait.command(words)


def _open_ended(words: list[bytes]) -> list[tuple[int, bytes]]:
    """Return the position of each `$` and `+` of an XREAD, with its key."""
    keys = places_of_keys(words) if words[0].upper() == b"XREAD" else []
    return [(at + len(keys), words[at]) for at in keys if words[at + len(keys)] in (b"$", b"+")]
