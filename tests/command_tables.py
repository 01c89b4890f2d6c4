"""The tables of docs/commands.md and of the clients, made from the command table; `make docs` writes them.

A table of the page stands between `<!-- commands: GROUP ... -->` and `<!-- end -->`, for those groups.
"""

from __future__ import annotations

import re
from pathlib import Path

from balsadb.kv.apply.runners import INSIDE
from balsadb.kv.commands.table import COMMANDS, Kind

DOCUMENTATION = Path(__file__).parents[1] / "docs" / "commands.md"
OF_CLIENTS = Path(__file__).parents[1] / "src/balsadb/client/protocol/command_table.py"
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


def place(spec) -> str:
    """Return where some keys are, in the notation of `parse_specs`."""
    keyword, step = spec.keyword.decode(), f"/{spec.step}" * (spec.step > 1)
    if not spec.first:
        return f"?{keyword}"
    if keyword:
        return f"{keyword}@{spec.first}" + "/2" * spec.halved
    return (
        f"{spec.first}#{step}" if spec.counted else f"{spec.first}" + f"..{spec.last}{step}" * bool(spec.last)
    )


def row(command) -> str:
    """Return what clients know of a command."""
    reads, syntax = command.kind is Kind.READ, command.syntax.decode()
    traits = {
        "read" if reads else "write": True,
        "once": command.name in INSIDE,
        "quick": reads and b"fast" in command.flags,
        "script": command.group == b"scripting",
        "timeout=1": command.waits and syntax.startswith("timeout"),
        "timeout=-1": command.waits and syntax.endswith("timeout"),
        "timeout=BLOCK": command.waits and "BLOCK" in syntax,
    }
    words = [command.name.decode(), *[trait for trait, holds in traits.items() if holds]]
    return " ".join(words) + f" | {'; '.join(map(place, command.specs))}" * bool(command.specs)


def for_clients(text: str) -> str:
    """Return the clients' module with its rows made anew."""
    commands = [one for name, one in sorted(COMMANDS.items()) if one.handler and b"." not in name]
    rows = "".join(f"{row(one)}\n" for one in commands)
    return re.sub(r'(?s)(_TABLE: Final = b"""\n).*?(""")', lambda found: found[1] + rows + found[2], text)


if __name__ == "__main__":
    OF_CLIENTS.write_text(for_clients(OF_CLIENTS.read_text()))
    DOCUMENTATION.write_text(written(DOCUMENTATION.read_text()))
