"""The tables of docs/commands.md and of the clients, made from the command table; `make docs` writes them.

A table of the page stands between `<!-- commands: GROUP ... -->` and `<!-- end -->`, for those groups.
After `<!-- syntax: GROUP ... -->` it is a list, which describes only the commands that Redis 7.4 lacks.
"""

from __future__ import annotations

import re
from pathlib import Path

from balsadb.kv.apply.runners import INSIDE
from balsadb.kv.commands.table import COMMANDS, Kind
from balsadb.kv.protocol.features import NEWEST

DOCUMENTATION = Path(__file__).parents[1] / "docs" / "commands.md"
OF_CLIENTS = Path(__file__).parents[1] / "src/balsadb/client/protocol/command_table.py"
TABLE = re.compile(r"(<!-- (commands|syntax): ([\w -]+) -->\n).*?(<!-- end -->)", re.DOTALL)


def commands_of(groups: str) -> list:
    """Return the commands of some groups, without the internal ones."""
    return [one for one in COMMANDS.values() if not one.is_internal and one.group.decode() in groups.split()]


def usages(command) -> list[tuple[str, str]]:
    """Return the syntax and summary of a command, or of each of its subcommands but HELP."""
    parts = [(sub.name, sub.summary) for sub in command.subcommands if sub.name != b"HELP"]
    return [
        ((command.name + b" " + rest).decode().strip(), summary.decode())
        for rest, summary in parts or [(command.syntax, command.summary)]
    ]


def table(groups: str) -> list[str]:
    """Return a table of the commands of some groups, with their summaries."""
    rows = [row for command in commands_of(groups) for row in usages(command)]
    lines = [f"| `{usage.replace('|', chr(92) + '|')}` | {summary} |" for usage, summary in rows]
    return ["| command | what it does |", "|---|---|", *lines]


def syntax(groups: str) -> list[str]:
    """Return a list of the commands of some groups."""
    return [
        f"* `{usage}`" + f": {summary}" * (3 < command.level <= NEWEST)
        for command in commands_of(groups)
        for usage, summary in usages(command)
    ]


def written(text: str) -> str:
    """Return the page with its tables made anew."""
    forms = {"commands": table, "syntax": syntax}
    return TABLE.sub(lambda found: "\n".join([found[1], *forms[found[2]](found[3]), "", found[4]]), text)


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
    words = [command.name.decode(), str(command.arity), *[trait for trait, holds in traits.items() if holds]]
    return " ".join(words) + f" | {'; '.join(map(place, command.specs))}" * bool(command.specs)


def for_clients(text: str) -> str:
    """Return the clients' module with its rows made anew."""
    commands = [one for _, one in sorted(COMMANDS.items()) if one.handler and not one.is_internal]
    rows = "".join(f"{row(one)}\n" for one in commands)
    return re.sub(r'(?s)(_TABLE: Final = b"""\n).*?(""")', lambda found: found[1] + rows + found[2], text)


if __name__ == "__main__":
    OF_CLIENTS.write_text(for_clients(OF_CLIENTS.read_text()))
    DOCUMENTATION.write_text(written(DOCUMENTATION.read_text()))
