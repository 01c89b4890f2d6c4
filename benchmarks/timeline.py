"""The timelines of a lone write and a lone read, beside those of `baseline.py`.

`calltimes.c` records the system calls of the client and of every node by one clock. So any build can be
observed, compiled or not, and the nodes need no hooks.
"""

from __future__ import annotations

import statistics
import struct
import tempfile
from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

from baseline import BASELINE, Baseline
from experiment import Experiment, awake
from harness import BenchError, run_output
from loads import PATIENCE_SECONDS, VALUE_BYTES, compile_library, resp_command
from systems import Ours
from tables import Runs, table

COUNT = struct.Struct("Q")
RECORD = struct.Struct("qhhi")
MESSAGE_BYTES_MIN = 9
"""Shorter reads and writes only wake a thread."""
WIDTH = 80

REQUEST = "the leader has read the request"
SENDS = "the leader sends to a follower"
LEADER_SYNCS = "the leader starts its sync"
LEADER_SYNCED = "the leader's sync returns"
RECEIVED = "the follower has read the message"
SYNCS = "the follower starts its sync"
SYNCED = "the follower's sync returns"
ACKNOWLEDGES = "the follower acknowledges"
ACKNOWLEDGED = "the leader has read the acknowledgement"
REPLIES = "the leader replies"
ANSWERED = "the client has read the reply"
LANES = {
    "leader": [
        (REQUEST, REPLIES, "."),
        (REQUEST, SENDS, "#"),
        (LEADER_SYNCS, LEADER_SYNCED, "="),
        (ACKNOWLEDGED, REPLIES, "#"),
        (ANSWERED, ANSWERED, "|"),
    ],
    "follower": [(RECEIVED, ACKNOWLEDGES, "#"), (SYNCS, SYNCED, "=")],
}
"""The bars of the drawing, from one event to another. Later ones cover earlier ones."""


class Kind(IntEnum):
    """As in `calltimes.c`."""

    RECEIVE = 1
    SEND = 2
    SYNC = 3
    SYNCED = 4


class Call(NamedTuple):
    """One record."""

    nanoseconds: int
    kind: int
    descriptor: int
    size: int


def take_calls(path: Path) -> list[Call]:
    """Return the calls that a process has recorded, in order, and let it start anew."""
    with path.open("r+b") as file:
        [count] = COUNT.unpack(file.read(COUNT.size))
        data = file.read(count * RECORD.size)
        file.seek(0)
        file.write(COUNT.pack(0))
    return sorted(map(Call._make, RECORD.iter_unpack(data)))


def _next(calls: Sequence[Call], after: Call, kind: Kind, size_min: int = 0) -> Call:
    for call in calls:
        if call > after and call.kind == kind and call.size >= size_min:
            return call
    raise LookupError


def _follower_events(calls: Sequence[Call], sent: Call, is_write: bool) -> dict[str, Call]:
    events = {RECEIVED: _next(calls, sent, Kind.RECEIVE, VALUE_BYTES if is_write else MESSAGE_BYTES_MIN)}
    if is_write:
        events[SYNCS] = _next(calls, events[RECEIVED], Kind.SYNC)
        events[SYNCED] = _next(calls, events[SYNCS], Kind.SYNCED)
    events[ACKNOWLEDGES] = _next(calls, max(events.values()), Kind.SEND, MESSAGE_BYTES_MIN)
    return events


def follow(asked: Call, answered: Call, nodes: Sequence[Sequence[Call]], is_write: bool) -> dict[str, float]:
    """Return the microseconds from a client's request to each event, by way of the quickest follower.

    `nodes` has the calls of each node, the leader's first. Raises LookupError if an event is missing.
    """
    leader, *followers = [one[bisect_left(one, asked) : bisect_left(one, answered)] for one in nodes]
    request = _next([call for call in leader if call.size == asked.size], asked, Kind.RECEIVE)
    client = [call for call in leader if call.descriptor == request.descriptor]
    others = [call for call in leader if call.descriptor != request.descriptor]
    events = {REQUEST: request}
    events[SENDS] = _next(others, request, Kind.SEND, VALUE_BYTES if is_write else MESSAGE_BYTES_MIN)
    if is_write:
        events[LEADER_SYNCS] = _next(others, request, Kind.SYNC)
        events[LEADER_SYNCED] = _next(others, events[LEADER_SYNCS], Kind.SYNCED)
    ways = []
    for calls in followers:
        with suppress(LookupError):
            ways.append(_follower_events(calls, events[SENDS], is_write))
    if not ways:
        raise LookupError
    events |= min(ways, key=lambda way: way[ACKNOWLEDGES])
    events[ACKNOWLEDGED] = _next(others, events[ACKNOWLEDGES], Kind.RECEIVE, MESSAGE_BYTES_MIN)
    events[REPLIES] = _next(client, events[ACKNOWLEDGED], Kind.SEND)
    events[ANSWERED] = answered
    return {name: (call.nanoseconds - asked.nanoseconds) / 1e3 for name, call in events.items()}


def recording(directory: Path) -> list[str]:
    """Return the prefix of a command whose calls are to be recorded in a directory."""
    return ["env", f"LD_PRELOAD={compile_library('calltimes.c')}", f"CALLTIMES={directory}"]


def observe(system: Ours | Baseline, traces: Path, operation: str, seconds: float) -> dict[str, float]:
    """Let one client repeat a command, and return the median time of each event."""
    pids = system.pids()
    with tempfile.TemporaryDirectory(dir=traces) as name:
        command = resp_command(system.leader_address(), operation, 1, 1, seconds, keys=1)
        run_output([*recording(Path(name)), *command], seconds + PATIENCE_SECONDS)
        [client] = map(take_calls, Path(name).iterdir())
    nodes = [take_calls(traces / str(pid)) for pid in pids["leader"] + pids["follower"]]
    commands = list(zip(client[::2], client[1::2], strict=False))
    found = []
    for asked, answered in commands:
        with suppress(LookupError):
            found.append(follow(asked, answered, nodes, operation == "SET"))
    if 2 * len(found) <= len(commands):
        raise BenchError(f"{system.name}: only {len(found)} of {len(commands)} {operation}s show all events")
    return {event: statistics.median(one[event] for one in found) for event in found[0]}


def measure_timelines(experiment: Experiment) -> None:
    """Observe the baseline and each build in turns."""
    # The records stay in memory, because writing them to the disk would delay the syncs.
    traces = Path(experiment.stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
    prefix = recording(traces)
    systems: dict[str, Ours | Baseline] = {
        BASELINE: experiment.start(Baseline(experiment.directory / BASELINE, prefix))
    }
    for build in experiment.builds:
        systems[build] = experiment.cluster(build, prefix=prefix)
        systems[build].sleep()
    for column, system in experiment.turns(systems.items(), 1 / 2):
        with awake(system):
            for operation, name in ("SET", "write-timeline"), ("GET", "read-timeline"):
                for event, time in observe(system, traces, operation, experiment.seconds).items():
                    experiment.note(name, event, column, time)


def draw(runs: Runs) -> str:
    """Return a drawing of each system's timeline, all to one scale, and the table of their events."""
    times = {key: statistics.mean(values) for key, values in runs.items()}
    step = max(times.values()) / (WIDTH - 1)
    lines = []
    for column in dict.fromkeys(column for _, column in runs):
        places = {event: round(time / step) for (event, name), time in times.items() if name == column}
        for lane, bars in LANES.items():
            line = [" "] * WIDTH
            for first, last, mark in bars:
                if first in places:
                    for place in range(places[first], max(places[last], places[first] + 1)):
                        line[place] = mark
            lines.append(f"{column if lane == 'leader' else '':13}{lane:9}{''.join(line)}".rstrip())
    return "\n".join(["```text", *lines, "```", "", table("µs after the client sends", runs)])
