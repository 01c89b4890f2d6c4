"""SLOWLOG and LATENCY: slow commands and latency spikes at this node."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, Verbatim
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.redaction import REDACTED
from balsadb.server.telemetry.latency import COMMAND, SYNC

COUNT: Final = 10
"""Default number of entries that SLOWLOG GET returns."""
_BAD_COUNT: Final = ErrorReply(b"ERR count should be greater than or equal to -1")

_ADVICE: Final = {
    COMMAND: "all clients of the node waited for a command; SLOWLOG GET may name it",
    SYNC: "every write waits for the disks of a majority; look at what else uses this disk",
}


def _get(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return SYNTAX_ERROR
    count = integer(argv[2]) if len(argv) == 3 else COUNT
    if count is None or count < -1:
        return _BAD_COUNT
    entries = [*view.registry.slow_log.entries]
    found: list[Reply] = []
    for entry in entries if count < 0 else entries[:count]:
        words = entry.words
        if not view.registry.may_run(client, words):
            words = [words[0], *[REDACTED] * len(words[1:])]
        found.append(
            [entry.number, entry.time_s, entry.took_us, [*words], entry.address.encode(), entry.name]
        )
    return found


def _length(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return len(view.registry.slow_log.entries)


def _forget(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    view.registry.slow_log.entries.clear()
    return OK


SLOWLOG: Final = Container(b"SLOWLOG", {b"GET": _get, b"LEN": _length, b"RESET": _forget})


def _latest(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return [[*event] for event in view.registry.slow_log.latency.events]


def _history(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return [[*sample] for sample in view.registry.slow_log.latency.history(argv[2])]


def _reset(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return view.registry.slow_log.latency.reset(argv[2:])


def _histogram(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return MapReply([])


def _doctor(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    latency = view.registry.slow_log.latency
    if not latency.threshold_ms:
        return Verbatim(
            b"Nothing is noted: say what is too long, in milliseconds, by "
            b"CONFIG SET latency-monitor-threshold 100\n"
        )
    lines = [f"Nothing took {latency.threshold_ms} ms since that is noted."]
    now_s = view.wall_ms() // 1000
    if latency.events:
        lines = [
            f"{event.decode()}: {took_ms} ms {now_s - at_s} seconds ago, {longest_ms} ms at most; "
            + _ADVICE[event]
            for event, at_s, took_ms, longest_ms in latency.events
        ]
    return Verbatim("".join(f"{line}\n" for line in lines).encode())


LATENCY: Final = Container(
    b"LATENCY",
    {
        b"DOCTOR": _doctor,
        b"HISTOGRAM": _histogram,
        b"HISTORY": _history,
        b"LATEST": _latest,
        b"RESET": _reset,
    },
)
