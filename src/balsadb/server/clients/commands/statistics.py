"""The counters of INFO, and CONFIG RESETSTAT.

A reset only records the counters' values, which INFO then subtracts. So the counters of /metrics keep rising,
and Prometheus does not take a reset for a restart.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.telemetry.counters import ASKED_AS, UNKNOWN_COMMAND

type Fields = list[tuple[str, str | int]]
"""The (name, value) lines of one INFO section, in output order."""

LONG_READ_STATES: Final = ("running", "waiting")
LONG_READ_OUTCOMES: Final = ("finished", "refused", "abandoned", "out_of_memory")
COUNTED_TALLIES: Final = (
    "rejected_connections",
    "expired_keys",
    "evicted_keys",
    "evicted_clients",
    "keyspace_hits",
    "keyspace_misses",
    "total_error_replies",
    "total_net_repl_input_bytes",
    "total_net_repl_output_bytes",
    "sync_full",
    "eventloop_cycles",
    "eventloop_duration_sum",
    *(f"long_reads_{outcome}" for outcome in LONG_READ_OUTCOMES),
)
"""The values of `NodeView.tallies` that only rise."""
_DENIALS: Final = {
    b"auth": "auth",
    b"command": "cmd",
    b"key": "key",
    b"channel": "channel",
    b"database": "db",
}
_UNSAFE: Final = bytes.maketrans(b"#:\r\n", b"____")
"""Replaces the bytes of an error code that have a meaning in INFO."""


def counters(view: NodeView) -> Fields:
    """Return the counters of the section Stats, since the last reset."""
    before = view.registry.counts.at_reset
    return [(name, value - before.get(name, 0)) for name, value in _totals(view).items()]


def reset(view: NodeView) -> None:
    """Make all counters of INFO start from 0."""
    counts = view.registry.counts
    counts.at_reset = _totals(view) | {name.decode(): number for name, number in counts.received.items()}
    counts.forget_details()
    view.registry.slow_log.stopwatch.totals().clear()


def _totals(view: NodeView) -> dict[str, int]:
    status, tallies, counts = view.status(), view.tallies(), view.registry.counts
    denials = view.registry.acl_log.denials
    return {
        "total_connections_received": status.connections_received,
        "total_commands_processed": status.commands_processed,
        "total_net_input_bytes": counts.input_bytes,
        "total_net_output_bytes": counts.output_bytes,
        "total_reads_processed": counts.reads,
        "total_writes_processed": counts.writes,
        **{name: tallies[name] for name in COUNTED_TALLIES},
        **{f"acl_access_denied_{name}": denials[reason] for reason, name in _DENIALS.items()},
    }


def commands(view: NodeView) -> Fields:
    """Return the section Commandstats. As in Redis, a rejected command does not count as a call."""
    counts, spent_ns = view.registry.counts, Counter[bytes]()
    for name, took_ns in view.registry.slow_log.stopwatch.totals().items():
        command = lookup(name)
        asked = ASKED_AS.get(name, b"ACL" if name.startswith(b"ACL.") else name)
        spent_ns[asked if command is None else ASKED_AS.get(command.name, command.name)] += took_ns
    fields: Fields = []
    for name, total in counts.received.items():
        received = total - counts.at_reset.get(name.decode(), 0) + counts.wrapped.get(name, 0)
        if not received or name == UNKNOWN_COMMAND:
            continue
        rejected, failed = counts.rejected.get(name, 0), counts.raised.get(name, 0)
        calls, usec = max(0, received - rejected), spent_ns[name] // 1000
        line = f"calls={calls},usec={usec},usec_per_call={usec / max(1, calls):.2f}"
        fields.append(
            (f"cmdstat_{name.lower().decode()}", f"{line},rejected_calls={rejected},failed_calls={failed}")
        )
    return fields


def errors(view: NodeView) -> Fields:
    """Return the section Errorstats. A script's error code may be any bytes."""
    return [
        (f"errorstat_{code.translate(_UNSAFE).decode('utf-8', 'surrogateescape')}", f"count={number}")
        for code, number in sorted(view.registry.counts.exact_codes.items())
    ]
