"""Which databases of the source an import takes, and where it puts them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from balsadb.cli.output import say
from balsadb.errors import UsageError
from balsadb.kv.store.databases import DATABASES


class Selection(NamedTuple):
    """By default all databases, each into the one with its number."""

    only: int | None = None
    into: int | None = None

    def takes(self, database: int) -> bool:
        """Tell whether a database of the source is imported."""
        return self.only in (None, database)

    def target(self, database: int) -> int:
        """Return where a database of the source goes. Raises UsageError when BalsaDB has no such database."""
        number = database if self.into is None else self.into
        if number >= DATABASES:
            raise UsageError(
                f"the source has a database {database}; here they go from 0 to {DATABASES - 1}. "
                f"Import one at a time, this one with --from-db {database} --to-db N"
            )
        return number

    def report(self, databases: Iterable[int]) -> None:
        """Name those of the source's databases that are left out."""
        if others := sorted({number for number in databases if not self.takes(number)}):
            listed = ", ".join(map(str, others))
            say(f"Only database {self.only} was asked for. The source also has keys in: {listed}.")


EVERYTHING: Final = Selection()
