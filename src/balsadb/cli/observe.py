"""`balsadb status`: queries every server, and shows the replies side by side."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from balsadb.cli.answers import Answer, Cluster
from balsadb.cli.diagnosis.findings import spell_lag
from balsadb.cli.diagnosis.rules import diagnose
from balsadb.cli.output import print_json
from balsadb.cli.shard.listing import spell
from balsadb.cli.survey import answers_of, survey, survey_shards
from balsadb.cli.upgrade.state import Upgrade, list_members
from balsadb.client.tools.contact import Contact, reason
from balsadb.errors import NoServer
from balsadb.util.printable import printable, say

if TYPE_CHECKING:
    from rich.table import Table
    from rich.text import Text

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
    "feature_level",
    "supported_level",
)
TEXTS = ("role", "unready", "cluster_id", "client_address", "peer_address", "version")
LISTS = ("voters", "learners")

Row = dict[str, Any]


def status(contact: Contact, seconds: float, as_json: bool, watch: bool) -> None:
    """Show every server's role and progress. Raises NoServer if a shard is silent or stopped."""

    def look(ask: Callable[[Contact, float], list[Answer]] = answers_of) -> list[Cluster]:
        return survey_shards(contact, seconds, ask(contact, seconds))

    if not watch:
        groups = look()
        print_json(_describe(groups)) if as_json else _print(_status_table(groups))
        if not as_json and (upgrade := Upgrade(list_members(groups))).is_pending:
            say(upgrade.describe())
        if stopped := [group.name for group in groups if group.is_home_replaced]:
            raise NoServer(
                f"the shard {', '.join(stopped)} serves no client, since another cluster has replaced its "
                "home; balsadb doctor says what to do"
            )
        if silent := [group for group in groups if group.name and not group.nodes]:
            lines = [f"no server of the shard {', '.join(group.name for group in silent)} answers"]
            lines += [f"shard {group.name}: {diagnose(group)[0].remedy}" for group in silent]
            raise NoServer("\n".join(lines))
        return
    if as_json:
        while True:
            print_json(_describe(look()), indent=None)
            sys.stdout.flush()
            time.sleep(WATCH_SECONDS)
    from rich.live import Live

    with Live(_status_table(look()), auto_refresh=False) as live:
        while True:
            time.sleep(WATCH_SECONDS)
            # Keep watching even when no server answers, so that the table shows the outage.
            live.update(_status_table(look(survey)), refresh=True)


def _describe(groups: Sequence[Cluster]) -> Row:
    shards = [{"name": group.name, "databases": group.databases} for group in groups if group.name]
    rows = [row for group in groups for row in _status_rows(group)]
    return {"servers": rows, "shards": shards} if shards else {"servers": rows}


def _status_rows(group: Cluster) -> list[Row]:
    """Return a row for each server of a shard."""
    rows = [_status_row(answer) for answer in group.answers]
    lags = group.standby_lags
    for row in rows:
        if (node := row.get("id") or group.node_at(row["address"])) in lags:
            row["standby_lag_ms"] = lags[node]
    rows += [_status_row(answer) | {"newcomer_of": one.shard} for one, answer in group.newcomers]
    commit = max((row["commit_index"] for row in rows if "commit_index" in row), default=0)
    for row in rows:
        if "applied_index" in row:
            row["lag"] = max(0, commit - row["applied_index"])
        if group.name:
            row["shard"] = group.name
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


def _status_table(groups: Sequence[Cluster]) -> Table:
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="bold")
    for name in ("shard", "databases") if len(groups) > 1 else ():
        table.add_column(name)
    table.add_column("node", justify="right")
    table.add_column("clients at")
    table.add_column("role")
    for name in ("term", "leader", "commit", "applied", "lag", "keys"):
        table.add_column(name, justify="right")
    for group in groups:
        shard = (group.name, spell(group.databases)) if group.name else ()
        for row in _status_rows(group):
            table.add_row(*shard, *_cells(row))
    return table


def _cells(row: Row) -> list[Text | str]:
    from rich.text import Text

    # Wrap strings in `Text`, so that Rich does not interpret a server's reply as markup.
    where = Text(printable(row["address"]))
    special = f"newcomer of {row['newcomer_of']}" if "newcomer_of" in row else ""
    if "standby_lag_ms" in row:
        special = f"standby, {spell_lag(row['standby_lag_ms'])}"
    if "error" in row:
        return ["?", where, Text(printable(": ".join(filter(None, (special, reason(row["error"]))))), "red")]
    role = Text(printable(special or row.get("role", "?")), "green" if row.get("role") == "leader" else "")
    if not row["ready"]:
        role.append(" (not ready)", "yellow")
    numbers = (row.get(n, "") for n in ("term", "leader", "commit_index", "applied_index", "lag", "keys"))
    return [str(row.get("id", "?")), where, role, *map(str, numbers)]


def _print(table: Table) -> None:
    from rich.console import Console

    # When the output is a pipe or a file, use a large width so that rows don't wrap.
    Console(highlight=False, width=None if sys.stdout.isatty() else PIPE_COLUMNS).print(table)
