"""Copies the function libraries of a running source."""

from __future__ import annotations

from collections.abc import Set

from balsadb.client.tools.ask import pairs
from balsadb.errors import CommandError
from balsadb.kv.commands.functions import dumped_sources
from balsadb.kv.protocol.features import NEWEST, features_at
from balsadb.kv.rdb.payload import relabel, unseal
from balsadb.migration.failures import Failures
from balsadb.migration.live.source import Source
from balsadb.migration.target import Target, is_refusal
from balsadb.protocol.errors import CommandFailed


class Functions:
    """Keeps the source's libraries in the target. Those that only the target has had are left alone."""

    def __init__(self, source: Source, target: Target) -> None:
        self._source, self._target = source, target
        self._copied: Set[object] = set()
        """The source code of each library at the last call."""

    def copy(self, failures: Failures) -> None:
        """Copy the libraries, and delete those that the source has deleted since the last call."""
        try:
            self._copy()
        except CommandFailed:
            failures.add_other("the functions", "their payload is damaged, or of an unknown version")
        except CommandError as error:
            if not is_refusal(error):
                raise
            if str(error).endswith("already exists"):
                failures.add_other("the functions", f"{error}; remove its library here with FUNCTION DELETE")
            elif not str(error).startswith("ERR unknown command") or self._has_libraries():
                failures.add_other("the functions", str(error))

    def _has_libraries(self) -> bool:
        """Tell a source that has renamed FUNCTION from one without functions, such as Redis 6."""
        return any(server.verify().get("number_of_libraries", "0") != "0" for server in self._source.servers)

    def _copy(self) -> None:
        here = self._target.clerk(0).execute
        dumps = [relabel(server.ask(0, "FUNCTION", "DUMP"), 4) for server in self._source.servers]
        sources = {source for dump in dumps for source in dumped_sources(dump, features_at(NEWEST))}
        if deleted := self._copied - sources:
            for library in map(pairs, here("FUNCTION", "LIST", "WITHCODE")):
                if library["library_code"] in deleted:
                    here("FUNCTION", "DELETE", library["library_name"])
        for dump in filter(unseal, dict.fromkeys(dumps)):
            here("FUNCTION", "RESTORE", dump, "REPLACE")
        self._copied = sources
