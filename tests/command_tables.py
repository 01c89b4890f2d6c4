"""The tables of docs/commands.md, made from the command table; `make docs` writes them anew.

A table stands between `<!-- commands: GROUP ... -->` and `<!-- end -->`, for those groups.
"""

from __future__ import annotations

import re
from pathlib import Path

from balsadb.kv.commands.table import COMMANDS

DOCUMENTATION = Path(__file__).parents[1] / "docs" / "commands.md"
TABLE = re.compile(r"(<!-- commands: ([\w -]+) -->\n).*?(<!-- end -->)", re.DOTALL)


def table(groups: str) -> str:
    """Return the rows of all commands of some groups."""
    rows = ["", "| command | what it does |", "|---|---|"]
    for command in COMMANDS.values():
        if b"." in command.name or command.group.decode() not in groups.split():
            continue
        usage = " ".join(part.decode() for part in (command.name, command.syntax) if part)
        rows.append(f"| `{usage.replace('|', chr(92) + '|')}` | {command.summary.decode()} |")
        rows += [
            f"| `{command.name.decode()} {sub.name.decode()}` | {sub.summary.decode()} |"
            for sub in command.subcommands
        ]
    return "\n".join([*rows, "", ""])


def written(text: str) -> str:
    """Return the page with its tables made anew."""
    return TABLE.sub(lambda found: found[1] + table(found[2]) + found[3], text)


if __name__ == "__main__":
    DOCUMENTATION.write_text(written(DOCUMENTATION.read_text()))
