"""Shows the flags of `balsadb serve` in groups, which Typer's plain-text help does not do by itself."""

from __future__ import annotations

from typing import Any

from typer.core import TyperCommand

from balsadb.settings.groups import grouped


class GroupedHelp(TyperCommand):
    """A command whose flags are settings."""

    # The types are Click's, or those of the copy of Click in newer versions of Typer.
    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write a section for each group."""
        records = {
            max(flag.opts, key=len).removeprefix("--"): record
            for flag in self.get_params(ctx)
            if (record := flag.get_help_record(ctx)) is not None
        }
        for title, keys in grouped(records).items():
            with formatter.section(title):
                formatter.write_dl([records[key] for key in keys])
