"""MEMORY STATS and DOCTOR: this node's memory use. MEMORY USAGE reads data and is in `kv`."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.reply import MapReply, Reply, Verbatim
from balsadb.server.clients.commands.statistics import Fields
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState

MIB: Final = 1024 * 1024

_FINDINGS: Final = {
    "swapped": (MIB, "of the node are swapped out, which makes it slow; give the machine more memory"),
    "clients.normal": (
        64 * MIB,
        "are held for clients that don't read their replies or don't end their commands; "
        "CLIENT LIST shows by tot-mem which ones",
    ),
    "requests": (
        32 * MIB,
        "are held of requests that have no answer yet; INFO raft shows whether there is a leader",
    ),
}
"""For fields of MEMORY STATS: the size at which MEMORY DOCTOR warns, and the text of the warning."""
_NEARLY_FULL: Final = 0.9
"""The share of the budget above which MEMORY DOCTOR warns."""
_ELSEWHERE_IN_INFO: Final = ("peak.allocated", "total.allocated", "keys.count")
"""The fields of MEMORY STATS for which Redis' INFO has other names."""


def plain_name(field: str) -> str:
    """Return a field of MEMORY STATS as it is spelled in INFO, /status and /metrics."""
    return field.replace(".", "_").replace("-", "_")


def memory_fields(view: NodeView) -> Fields:
    """Return the fields of INFO about the memory budget and its uses."""
    figures = view.memory().items()
    return [(f"mem_{plain_name(name)}", size) for name, size in figures if name not in _ELSEWHERE_IN_INFO]


def _stats(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return MapReply([(name.encode(), value) for name, value in view.memory().items()])


def _doctor(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    figures = view.memory()
    lines = [
        f"{figures[name] // MIB} MiB {sentence}.\n"
        for name, (limit, sentence) in _FINDINGS.items()
        if figures.get(name, 0) >= limit
    ]
    used = f"{figures['budget.used'] // MIB} MiB of its budget of {figures['budget'] // MIB} MiB"
    if figures["budget.used"] > _NEARLY_FULL * figures["budget"]:
        lines.append(
            f"The process has {used}, which leaves little for writes and long reads; "
            "MEMORY STATS shows what uses it. Raise memory-bytes, or lower cache-bytes.\n"
        )
    sound = f"Nothing takes more memory than it should; the process has {used}.\n"
    return Verbatim("".join(lines or [sound]).encode())


def _elsewhere(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return SYNTAX_ERROR  # unreachable: the state machine answers MEMORY USAGE


MEMORY: Final = Container(b"MEMORY", {b"DOCTOR": _doctor, b"STATS": _stats, b"USAGE": _elsewhere})
