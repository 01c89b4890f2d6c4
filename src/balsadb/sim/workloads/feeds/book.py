"""The test oracle: what clients must receive, according to the reference model."""

from __future__ import annotations

from bisect import bisect_right

from balsadb.kv.apply.machine import Outcome
from balsadb.kv.commands.keys.generic import type_of
from balsadb.kv.store.key_encoding import in_generation, quoted
from balsadb.kv.store.records import VALUE, Record
from balsadb.protocol.reply import Publication
from balsadb.raft.types import Index, NodeId
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.watched import Reference
from balsadb.sim.workloads.feeds.fixtures import DATABASE, FAMILY, FOLLOWED, elements_in

type Shown = tuple[bytes, bytes | None]
"""A key's type, and its value if it is a string."""
type Contents = dict[bytes, Shown]
"""The type and value of each existing key among `fixtures.FOLLOWED`."""


class Book:
    """Records the messages, popped elements and key changes of each entry that the reference model
    applies.
    """

    def __init__(self, reference: Reference) -> None:
        self.messages: list[tuple[Index, Publication]] = []
        """All published messages, each with the index of its entry."""
        self.taken: dict[bytes, tuple[NodeId, int]] = {}
        """For each popped element or read stream entry, the node id and boot of the command's origin."""
        self.kept_from: Index = 0
        """The index from which nodes record changes for CHANGES."""
        self.elements = 0
        """The number of unique elements generated so far."""
        self.seen: set[bytes] = set()
        """All values, elements and messages that became visible to clients."""
        self._reference = reference
        self._following = False
        self._revisions: list[Index] = [0]
        self._contents: list[Contents] = [{}]
        reference.on_applied = self._applied

    def _applied(self, outcome: Outcome | None) -> None:
        reference = self._reference
        index = reference.applied_index
        if reference.observed.following is not self._following:
            self._following = not self._following
            self.kept_from = index
        for message in reference.take_messages():
            self.messages.append((index, message))
            self.seen.add(message.content)
        for reply in outcome.replies if outcome is not None else ():
            for element in elements_in(reply):
                assert outcome is not None
                if element in self.taken:
                    raise SafetyViolation("feeds", f"{element!r} is taken twice", index=index)
                self.taken[element] = outcome.node, outcome.boot
                self.seen.add(element)
        # The feed reports an expiry when the key is removed, which a backlog can put off to a later entry.
        generation = reference.databases.generations[DATABASE]
        records = [reference.store.get(in_generation(quoted(key), generation)) for key in FOLLOWED]
        contents = {key: _shown(one) for key, one in zip(FOLLOWED, records, strict=True) if one}
        if contents != self._contents[-1]:
            self._note(index, contents)

    def _note(self, index: Index, contents: Contents) -> None:
        self._revisions.append(index)
        self._contents.append(contents)
        values = {contents.get(key) for key in FAMILY}
        if len(values) > 1:
            what = f"a script is done in part: {values}"
            raise SafetyViolation("feeds", what, index=index)
        self.seen.update(value for _, value in contents.values() if value is not None)

    def at(self, index: Index) -> Contents:
        """Return the contents after entry `index` of the keys whose changes the clients follow."""
        return self._contents[bisect_right(self._revisions, index) - 1]

    @property
    def newest_change(self) -> Index:
        """The index of the latest entry that changed one of the keys whose changes the clients follow."""
        return self._revisions[-1]

    def next_message(self, index: Index) -> int:
        """Return the position in `messages` of the first message published after entry `index`."""
        return bisect_right(self.messages, index, key=lambda message: message[0])


def _shown(record: Record) -> Shown:
    value = record[VALUE]
    return type_of(value).text, value if isinstance(value, bytes) else None
