"""`balsadb shard spread` with several names. It plans again before each spread, so it can be repeated."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.cli.shard.family import Found, find_shards
from balsadb.cli.shard.listing import spell_slots
from balsadb.cli.shard.plan import Step, plan_spreads, slots_after
from balsadb.cli.shard.split import FIRST_SECONDS
from balsadb.cli.shard.spread import Spread
from balsadb.client.tools.contact import Contact
from balsadb.errors import BalsaError, UsageError
from balsadb.protocol.hash_slots import SLOTS
from balsadb.util.printable import say


class Series:
    """One run of the command."""

    def __init__(self, contact: Contact, database: int, spreads: Sequence[Spread]) -> None:
        self._contact = contact
        self._database = database
        self._spreads = {spread.name: spread for spread in spreads}
        if len(self._spreads) < len(spreads):
            raise UsageError("each new shard needs a name of its own")

    def run(self, *, dry_run: bool, force: bool) -> None:
        """Spread to all shards, or only say what would happen. Raises BalsaError unless all serve."""
        shards = find_shards(self._contact, FIRST_SECONDS)
        if dry_run:
            self._foretell(shards)
            return
        # Undoing a spread needs downtime, so a mistyped name must stop the command before the first.
        for spread in self._spreads.values():
            shards = spread.await_nodes(shards)
        left = dict(self._spreads)
        while left:
            steps = self._plan(shards)
            made = [name for name in left if name in self._slots(shards)]
            if not made:
                self._refer(shards, steps)
            shards = left.pop(made[0] if made else steps[0].name).complete(shards, force)
        self._say_parts("is", self._slots(shards))

    def _slots(self, shards: list[Found]) -> dict[str, range]:
        owners = [found for found in shards if self._database in found.databases]
        return {found.shard.name: found.slots.get(self._database, range(SLOTS)) for found in owners}

    def _plan(self, shards: list[Found]) -> list[Step]:
        slots = self._slots(shards)
        names = [name for name in self._spreads if name not in slots]
        return plan_spreads(slots, names, {name: self._spreads[name].host(shards) for name in names})

    def _refer(self, shards: list[Found], steps: list[Step]) -> None:
        """Send all nodes whose parent exists there now, so that they copy it during the earlier spreads."""
        parents = {found.shard.name: found for found in shards if found.reports}
        for step in steps:
            if step.parent in parents:
                self._spreads[step.name].refer(shards, parents[step.parent])

    def _foretell(self, shards: list[Found]) -> None:
        for spread in self._spreads.values():
            if spread.find_child(shards) is not None:
                spread.foretell(shards)
            elif not spread.host(shards):
                raise BalsaError(spread.find_absent(shards))
        steps = self._plan(shards)
        for name, parent, slots in steps:
            spread = self._spreads[name]
            copies = f", whose nodes would first copy {parent}" * (spread.host(shards) != parent)
            say(f"the slots {spell_slots(slots)} would move from {parent} to {name}{copies}")
            if absent := spread.find_absent(shards):
                say(f"not yet: {absent}")
        self._say_parts("would be" if steps else "is", slots_after(self._slots(shards), steps))
        if steps:
            first = next(found for found in shards if found.shard.name == steps[0].parent)
            self._spreads[steps[0].name].foretell_obstacles(shards, first)

    def _say_parts(self, verb: str, slots: dict[str, range]) -> None:
        ordered = sorted(slots.items(), key=lambda item: item[1].start)
        parts = ", ".join(f"{name} {spell_slots(part)}" for name, part in ordered)
        are_equal = len({len(part) for part in slots.values()}) == 1
        say(f"database {self._database} {verb} in {len(slots)} {'equal ' * are_equal}parts: {parts}")
        if not are_equal:
            say("the parts are equal only with 2, 4, 8 or another power of two of shards")
