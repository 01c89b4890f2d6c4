"""The part of `page.py` that times everyday calls through each client and build, beside redis-py on Redis."""

from __future__ import annotations

import statistics
import sys
from pathlib import Path
from typing import NamedTuple

import redis

from everyday_calls import ASYNCIO, CALLS, CLERK, CLIENTS, PROXY, REDIS_PY, SYNC
from experiment import COMPILED, PLAIN, RELEASE, Experiment
from harness import BenchError, cpu_seconds
from report import REDIS, paired_ratio
from systems import Ours, Redis
from tables import Runs, markdown, roughly, table
from turns import Program

PROGRAM = str(Path(__file__).with_name("everyday_program.py"))
TURN_SHARE = 0.08
"""Of `--seconds`, since there are some 250 cells."""
TIME, PROGRAM_CPU, SERVER_CPU = "time", "CPU of the program", "CPU of the server"
COLUMNS = {client: (client, TIME) for client in CLIENTS} | {
    SERVER_CPU: (REDIS_PY, SERVER_CPU),
    f"CPU of {SYNC}": (SYNC, PROGRAM_CPU),
}
HEADLINES = (
    "`GET`",
    "`HGETALL` of 10",
    "`LRANGE` of 1,000",
    "pipeline of 100 `GET`s",
    "`MULTI` of 5 `SET`s",
    "token bucket in Lua",
)


class Side(NamedTuple):
    """A server, and the program that calls it."""

    system: Ours | Redis
    program: Program
    urls: dict[str, str]
    """For each client. All use database 1, as Django usually does."""


def _column(side: str, client: str, figure: str) -> str:
    """Return the name of a list of runs. On Redis, only asyncio has a client of its own."""
    return f"{side}: {REDIS_PY if side == REDIS and client != ASYNCIO else client}: {figure}"


def _start(experiment: Experiment) -> dict[str, Side]:
    sides = {}
    for build, python in experiment.builds.items():
        if build != RELEASE:
            ours = experiment.cluster(build)
            servers = ",".join(ours.cluster.servers)
            urls = dict.fromkeys((SYNC, ASYNCIO, CLERK), f"balsadb://{servers}/1")
            urls[REDIS_PY] = f"redis://{ours.leader_address()}/1"
            urls[PROXY] = f"redis://{experiment.proxy(servers, build)[0]}/1"
            sides[build] = Side(ours, Program(experiment.stack, python, PROGRAM), urls)
    peer = experiment.start(Redis(experiment.directory / REDIS))
    urls = dict.fromkeys((REDIS_PY, ASYNCIO), f"redis://{peer.address}/1")
    return sides | {REDIS: Side(peer, Program(experiment.stack, sys.executable, PROGRAM), urls)}


def _measure(experiment: Experiment, sides: dict[str, Side], row: str) -> None:
    leaders = {name: side.system.pids()["leader"][0] for name, side in sides.items()}
    cells = [(name, client) for client in CALLS[row].clients for name in sides if client in sides[name].urls]
    for name, client in experiment.turns(cells):
        side, before = sides[name], cpu_seconds(leaders[name])
        turn = side.program.turn(TURN_SHARE * experiment.seconds, row, client, side.urls[client], name)
        served = (cpu_seconds(leaders[name]) - before) / turn.operations
        for figure, seconds in (TIME, turn.seconds), (PROGRAM_CPU, turn.cpu_seconds), (SERVER_CPU, served):
            experiment.note("everyday", row, _column(name, client, figure), 1e6 * seconds)
    if leaders != {name: side.system.pids()["leader"][0] for name, side in sides.items()}:
        raise BenchError(f"{row}: a leader has changed")


def measure_everyday(experiment: Experiment) -> None:
    """Measure one call after the other. For each, all clients of all servers take turns."""
    sides = _start(experiment)
    for row, call in CALLS.items():
        if call.store:
            for side in sides.values():
                with redis.Redis.from_url(side.urls[REDIS_PY], socket_timeout=60) as client:
                    call.store(client)
                if isinstance(side.system, Ours):
                    side.system.rest()
        _measure(experiment, sides, row)


def _ratio(runs: Runs, row: str, column: str, other: str) -> tuple[float, float]:
    return paired_ratio(list(zip(runs[row, other], runs[row, column], strict=True)))


def show_calls(runs: Runs) -> str:
    """Return Redis' time for each call, and each figure of ours as a multiple of that on Redis."""
    cells, errors = {}, []
    for row in dict.fromkeys(row for row, _ in runs):
        cells[row, "Redis, µs"] = roughly(runs[row, _column(REDIS, REDIS_PY, TIME)])
        for heading, measured in COLUMNS.items():
            columns = [_column(build, *measured) for build in (PLAIN, COMPILED)]
            found = [
                _ratio(runs, row, one, _column(REDIS, *measured)) for one in columns if (row, one) in runs
            ]
            cells[row, heading] = " / ".join(f"{ratio:.{int(ratio < 9.95)}f}" for ratio, _ in found)
            errors += [100 * error / ratio for ratio, error in found]
    return (
        f"{markdown('plain / compiled', cells)}\n\nThe standard error of a multiple is "
        f"{statistics.median(errors):.0f} % in the median, and {max(errors):.0f} % at most."
    )


def show_headline(runs: Runs) -> str:
    """Return the README's table, and what the plain package loses."""
    shown = {
        (row, side): (row, _column(side, SYNC, TIME))
        for row in HEADLINES
        for side in (PLAIN, COMPILED, REDIS)
    }
    text = table("µs a call", {cell: runs[key] for cell, key in shown.items() if key in runs}, roughly)
    plain, compiled = (_column(build, SYNC, TIME) for build in (PLAIN, COMPILED))
    if losses := [_ratio(runs, row, plain, compiled)[0] for row, column in runs if column == plain]:
        text += (
            f"\n\nOver {len(losses)} everyday calls, plain takes {statistics.median(losses):.1f} times as "
            f"long as compiled in the median, and {max(losses):.1f} times at most."
        )
    return text
