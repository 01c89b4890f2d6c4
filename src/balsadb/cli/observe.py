"""`balsadb status` and `balsadb digest`: query every server, and show the replies side by side."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from balsadb.cli.diagnosis import Answer
from balsadb.cli.output import print_json
from balsadb.cli.survey import answers_of, ask_all, survey, text_of
from balsadb.client.core.call import Address
from balsadb.client.tools.contact import Contact, reason
from balsadb.errors import BalsaError, ClientError, NoServer, ProtocolError
from balsadb.util.address import format_address, parse_address
from balsadb.util.printable import printable, say

if TYPE_CHECKING:
    from rich.table import Table

LOOK_SECONDS = 2.0
"""Timeout for discovering the members."""
WATCH_SECONDS = 1.0
PIPE_COLUMNS = 200

# The numeric fields of RAFT STATUS that `balsadb status --json` prints, in this order.
NUMBERS = (
    "id",
    "term",
    "leader",
    "commit_index",
    "applied_index",
    "first_index",
    "last_index",
    "durable_index",
    "snapshot_index",
    "keys",
    "uptime_ms",
    "commit_p99_us",
    "sync_p99_us",
    "turn_p99_us",
    "recent_leader_changes",
    "log_bytes",
    "state_bytes",
    "memory_bytes",
    "disk_free_bytes",
)
TEXTS = ("role", "unready", "cluster_id", "client_address", "peer_address", "version")
LISTS = ("voters", "learners")

Row = dict[str, Any]


def status(contact: Contact, seconds: float, as_json: bool, watch: bool) -> None:
    """Show every server's role and replication progress."""
    if not watch:
        rows = _status_rows(answers_of(contact, seconds))
        print_json({"servers": rows}) if as_json else _print(_status_table(rows))
        return
    if as_json:
        while True:
            print_json({"servers": _status_rows(answers_of(contact, seconds))}, indent=None)
            sys.stdout.flush()
            time.sleep(WATCH_SECONDS)
    from rich.live import Live

    with Live(_status_table(_status_rows(answers_of(contact, seconds))), auto_refresh=False) as live:
        while True:
            time.sleep(WATCH_SECONDS)
            # Keep watching even when no server answers, so that the table shows the outage.
            live.update(_status_table(_status_rows(survey(contact, seconds))), refresh=True)


def digest(contact: Contact, seconds: float, as_json: bool) -> bool:
    """Compare the servers' state digests at one log index, and return whether they are verified as equal."""
    found = answers_of(contact, min(seconds, LOOK_SECONDS))
    addresses = [parse_address(answer.address) for answer in found]
    first, index, expected = _first_digest(contact, addresses, seconds)
    rows: list[Row] = []
    for address, reply in ask_all(contact, addresses, ["RAFT", "DIGEST", index], seconds):
        row: Row = {"address": format_address(*address)}
        if isinstance(reply, BalsaError):
            row["error"] = str(reply)
        else:
            row["digest"] = (
                text_of(reply[1]) if isinstance(reply, list) and len(reply) == 2 else text_of(reply)
            )
        rows.append(row)
    compared = [row for row in rows if "digest" in row]
    differing = [row for row in compared if row["digest"] != expected]
    equal = not differing and (len(compared) > 1 or len(addresses) == 1)
    if as_json:
        print_json({"index": index, "digest": expected, "equal": equal, "servers": rows})
        return equal
    say(f"digest of the state at log index {index}, from {format_address(*first)}: {expected}")
    for row in rows:
        say(f"  {row['address']}  {_verdict(row, expected)}")
    if differing:
        say("The servers differ. This must never happen: stop writing, keep all data directories, report it.")
    elif not equal:
        say("There was nothing to compare with: no other server answered.")
    return equal


def _first_digest(contact: Contact, addresses: Sequence[Address], seconds: float) -> tuple[Address, int, str]:
    errors: list[BalsaError] = []
    for address in addresses:
        try:
            reply = contact.ask(address, ["RAFT", "DIGEST"], seconds)
        except (ClientError, ProtocolError) as error:
            errors.append(error)
            continue
        if not (isinstance(reply, list) and len(reply) == 2 and isinstance(reply[0], int)):
            raise ProtocolError(f"{format_address(*address)} answered RAFT DIGEST with {reply!r}")
        return address, reply[0], text_of(reply[1])
    raise next((error for error in errors if not isinstance(error, NoServer)), contact.no_server(errors))


def _status_rows(answers: Sequence[Answer]) -> list[Row]:
    """Return a row for each server."""
    rows = [_status_row(answer) for answer in answers]
    commit = max((row["commit_index"] for row in rows if "commit_index" in row), default=0)
    for row in rows:
        if "applied_index" in row:
            row["lag"] = max(0, commit - row["applied_index"])
    return rows


def _status_row(answer: Answer) -> Row:
    row: Row = {"address": answer.address}
    facts = answer.facts
    if facts is None:
        row["error"] = str(answer.failure)
        return row
    row |= {name: facts[name] for name in NUMBERS if isinstance(facts.get(name), int)}
    row |= {name: str(facts[name]) for name in TEXTS if name in facts}
    row |= {name: facts[name] for name in LISTS if isinstance(facts.get(name), list)}
    row["ready"] = bool(facts.get("ready", 1))
    return row


def _status_table(rows: Sequence[Row]) -> Table:
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("node", justify="right")
    table.add_column("clients at")
    table.add_column("role")
    for name in ("term", "leader", "commit", "applied", "lag", "keys"):
        table.add_column(name, justify="right")
    for row in rows:
        # Wrap strings in `Text`, so that Rich does not interpret a server's reply as markup.
        where = Text(printable(row["address"]))
        if "error" in row:
            table.add_row("?", where, Text(printable(reason(row["error"])), "red"))
            continue
        role = Text(printable(row.get("role", "?")), "green" if row.get("role") == "leader" else "")
        if not row["ready"]:
            role.append(" (not ready)", "yellow")
        numbers = (row.get(n, "") for n in ("term", "leader", "commit_index", "applied_index", "lag", "keys"))
        table.add_row(str(row.get("id", "?")), where, role, *map(str, numbers))
    return table


def _verdict(row: Row, expected: str) -> str:
    if "error" in row:
        return f"not compared: {reason(row['error'])}"
    return "equal" if row["digest"] == expected else f"DIFFERENT: {row['digest']}"


def _print(table: Table) -> None:
    from rich.console import Console

    # When the output is a pipe or a file, use a large width so that rows don't wrap.
    Console(highlight=False, width=None if sys.stdout.isatty() else PIPE_COLUMNS).print(table)
