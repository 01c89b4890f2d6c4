"""`balsadb shard spread`: a split that takes half of the slots of a database's largest shard."""

from __future__ import annotations

from balsadb.cli.shard.breakage import find_slot_breakage
from balsadb.cli.shard.family import Found
from balsadb.cli.shard.listing import spell_slots
from balsadb.cli.shard.split import ASK_SECONDS, Split
from balsadb.client.tools.contact import Contact
from balsadb.protocol.hash_slots import SLOTS


class Spread(Split):
    """One run of the command."""

    def __init__(
        self, contact: Contact, name: str, database: int, divides: bool, nodes: int | None, timeout: float
    ) -> None:
        super().__init__(contact, name, [database], nodes, timeout)
        self._database = database
        self._divides = divides

    def _slots(self, found: Found) -> range:
        return found.slots.get(self._database, range(SLOTS))

    def _what_moves(self, parent: Found) -> str:
        slots = self._slots(parent)
        return f"the slots {spell_slots(slots[len(slots) // 2 :])} of {self._what}"

    def _what_it_has(self, child: Found) -> str:
        return f"the slots {spell_slots(self._slots(child))} of {self._what}"

    def _has_made(self, child: Found) -> bool:
        return child.shard.databases == self._databases and child.shard.first_slot > 0

    def _fence_words(self) -> list[str]:
        return ["SPREAD", self.name, str(self._database), str(int(self._divides))]

    def _find_breakage(self, parent: Found) -> list[str]:
        if self._database in parent.slots:
            return []  # what a spread breaks is broken already
        return find_slot_breakage(parent, self._database, self._divides, ASK_SECONDS)

    def _find_parent(self, shards: list[Found]) -> Found | None:
        """Of equally large shards, prefer the one that the new nodes have joined or were sent to."""
        sent_to = {dict(found.map.referrals).get(self.name) for found in shards}
        return max(
            (found for found in shards if self._database in found.databases),
            key=lambda one: (len(self._slots(one)), bool(self._newcomers(one)), one.shard.key in sent_to),
            default=None,
        )

    def _await_service(self, shards: list[Found], child: Found) -> bool:
        if self._divides and self._database not in child.dividing and child.reports:
            self._change(child, "DIVIDE")
            return False
        return super()._await_service(shards, child)
