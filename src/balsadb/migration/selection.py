"""Selects the source databases to import, and maps them to target databases."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from balsadb.errors import UsageError
from balsadb.kv.store.databases import DATABASES
from balsadb.util.printable import say


class Selection(NamedTuple):
    """The source databases to import. By default each goes into the target database with the same number."""

    only: int | None = None
    into: int | None = None

    def takes(self, database: int) -> bool:
        """Return whether a source database is selected."""
        return self.only in (None, database)

    def target(self, database: int) -> int:
        """Return the target database for a source database. Raises UsageError if that is out of range."""
        number = database if self.into is None else self.into
        if number >= DATABASES:
            raise UsageError(
                f"the source has a database {database}; here they go from 0 to {DATABASES - 1}. "
                f"Import one at a time, this one with --from-db {database} --to-db N"
            )
        return number

    def report(self, databases: Iterable[int]) -> None:
        """Print the source databases that were skipped."""
        if others := sorted({number for number in databases if not self.takes(number)}):
            listed = ", ".join(map(str, others))
            say(f"Only database {self.only} was asked for. The source also has keys in: {listed}.")


EVERYTHING: Final = Selection()
