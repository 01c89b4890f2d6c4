"""Shows what a check of a state's structure has found (`kv.store.structure`)."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.cli.quoting import printable_key
from balsadb.kv.store.structure import Flaw


def flaw_lines(flaws: Sequence[Flaw]) -> list[str]:
    """Return a line for each flaw, and then what to do; nothing if there is no flaw."""
    lines = [f"DAMAGE  {_place(flaw)}{flaw.problem}" for flaw in flaws]
    if any(flaw.key is not None for flaw in flaws):
        lines.append(
            "These keys can't be mended. Run `balsadb upgrade finish`, delete them, and check again."
        )
    elif flaws:
        lines.append('No key is damaged. See "A key is damaged" in docs/troubleshooting.md.')
    return lines


def flaws_as_json(flaws: Sequence[Flaw]) -> list[dict[str, object]]:
    """Return the flaws in JSON's types."""
    return [
        {
            "database": flaw.database,
            "key": None if flaw.key is None else printable_key(flaw.key),
            "problem": flaw.problem,
        }
        for flaw in flaws
    ]


def _place(flaw: Flaw) -> str:
    if flaw.database is None:
        return ""
    key = "" if flaw.key is None else f", key {printable_key(flaw.key)}"
    return f"database {flaw.database}{key}: "
