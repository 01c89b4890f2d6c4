"""The change feed: changes to keys, in log order and without gaps."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import Any, Final, Generic, NamedTuple

from balsadb.client.commands.methods import Method, Scan
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Kind, Word, command, to_bytes, to_python
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.operations import Operation, Wait
from balsadb.client.protocol.revisions import Revisions

WAIT_SECONDS: Final = 5
"""How long a watch waits before it asks again, which tells it how far the node has got without a match.

Otherwise it would reconnect with the revision of its last match, which may no longer be retained.
"""


class Change(NamedTuple, Generic[Text]):
    """One change to a key, by a write, a transaction or expiry."""

    revision: int
    """The change's position in the log. Changes made atomically share a revision."""
    key: Text | None
    """The key. None means that a whole database was flushed or swapped, so all keys must be read again."""
    type: str
    """The key's type: string, hash, list, set, zset, stream or ReJSON-RL, or none if it was deleted."""
    value: Text | None
    """The new value of a string. None for collections, which must be read separately."""


def _read(reply: Any) -> tuple[int, Iterable[Any]]:
    reached, changes = to_python(reply)
    return reached, [Change(at, key, kind.decode(), value) for at, key, kind, value in changes]


class Changes(Generic[Text]):
    """The Clerk's methods for watching keys."""

    _revisions: Revisions

    @Method
    def revision(self) -> Operation[int]:
        """Return the current revision, for `watch`. Later reads include all changes up to it."""
        pin = Pin(is_fixed=False)
        asking = command(Kind.READ, b"CHANGES", b"", b"$")
        return Operation(asking, lambda reply: self._revisions.note(reply[0], pin)).pinned(pin)

    @Scan
    def watch(
        self, prefix: Word = b"", since: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Change[Text]]]]]:
        """Iterate forever over the changes to keys that start with `prefix`, after revision `since`.

        Without `since`, only new changes are yielded. The iterator outlasts any outage without gaps. If
        the changes are no longer retained, or the cluster was restored, it raises a `CommandError` with the
        code COMPACTED: get a new `revision`, read the keys again, and watch from there.
        """
        pin = Pin(is_fixed=False) if since is None else self._revisions.pin_for(since)

        def read(reply: Any) -> tuple[int, Iterable[Any]]:
            changes: Iterable[Any]
            reached, changes = _read(reply)
            for revision in [*[change.revision for change in changes], reached]:
                self._revisions.note(revision, pin, is_watched=True)
            return reached, changes

        def part(reached: int) -> Operation[tuple[int, Iterable[Change[Text]]]]:
            behind = reached or since
            if behind is None:
                operation = Operation(command(Kind.READ, b"CHANGES", prefix, b"$"), read)
            else:
                words = [
                    b"CHANGES",
                    b"BLOCK",
                    b"%d" % (1000 * WAIT_SECONDS),
                    to_bytes(prefix),
                    to_bytes(behind),
                ]
                operation = Operation(command(Kind.READ, *words), read)
                operation.wait = Wait(Kind.READ, words, 2, 1000, WAIT_SECONDS)
            operation.endurance = inf
            return operation.pinned(pin)

        return part
