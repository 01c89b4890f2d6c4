"""`GET`s of each client with default settings, alone and 64 at a time, beside another build, Redis and etcd.

    python benchmarks/readers.py OTHER/bin/python

Each build has its own nodes, proxy and clients. Synchronous readers are processes, and the others are tasks.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from experiment import Experiment
from harness import Machine, run_main
from report import ETCD, REDIS, Cell
from systems import Etcd, Redis
from tables import figures, markdown, ratios
from throughput import EtcdClusterBench
from turns import Program

PROGRAM = str(Path(__file__).with_name("readers_program.py"))
THIS, OTHER = "this", "other"
CLIENTS = "balsadb.redis", "balsadb.redis.asyncio", "BlockingClerk", "Clerk", "proxy"


def measure(experiment: Experiment, readers: int, kills: int, clients: Sequence[str]) -> None:
    """Measure the reads a second of so many readers, and the time of their next reads after a kill."""
    clusters = {}
    cells: dict[tuple[str, str], tuple[Program, str]] = {}
    for build, python in experiment.builds.items():
        clusters[build] = experiment.cluster(build).cluster
        servers = ",".join(clusters[build].servers)
        urls = dict.fromkeys(CLIENTS, f"balsadb://{servers}/0")
        urls["proxy"] = f"redis://{experiment.proxy(servers, build)[0]}"
        program = Program(experiment.stack, python, PROGRAM)
        cells |= {(client, build): (program, urls[client]) for client in clients}
    peer = experiment.start(Redis(experiment.directory / REDIS))
    cells["redis-py", REDIS] = program, f"redis://{peer.address}"
    etcd = EtcdClusterBench(experiment.start(Etcd(experiment.directory / ETCD)), experiment.seconds)
    etcd.prepare()
    for client, column in experiment.turns([*sorted(cells), ("Go", ETCD)]):
        if column == ETCD:
            rate = etcd.load(Cell("GET", readers)).rate
        else:
            program, url = cells[client, column]
            rate = 1 / program.turn(experiment.seconds, client, url, str(readers)).seconds
        experiment.note("reads", client, column, rate)
    for client, build in sorted(cell for cell in cells if cell[1] in clusters) * kills:
        program, url = cells[client, build]
        cluster = clusters[build]
        leader = cluster.wait_leader()
        turn = program.turn(1e-9, client, url, str(readers), str(cluster.nodes[leader].pid))
        experiment.note("kills", client, build, 1e3 * turn.seconds)
        cluster.kill(leader)
        cluster.start(leader)
        cluster.wait_ready()


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("python", help="of an environment in which the other build is installed")
    parser.add_argument("--readers", type=int, nargs="+", default=[1, 64], help="numbers of readers")
    parser.add_argument("--runs", type=int, default=8, help="rounds (default 8)")
    parser.add_argument("--seconds", type=float, default=0.5, help="of a load in each round (default 0.5)")
    parser.add_argument("--kills", type=int, default=0, help="of the leader, for each client and build")
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS, help="only these")
    options = parser.parse_args()
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    builds = {OTHER: options.python, THIS: sys.executable}
    for readers in options.readers:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-")))
            experiment = Experiment(stack, directory, builds, "", options.runs, options.seconds, 1)
            measure(experiment, readers, options.kills, options.clients)
        runs = experiment.tables["reads"]
        print(markdown(f"op/s, {readers} at a time", figures(runs) | ratios(runs, THIS, OTHER)), end="\n\n")
        if options.kills:
            print(markdown("ms for a read after a kill", figures(experiment.tables["kills"])))
    return 0


if __name__ == "__main__":
    run_main(main)
