"""What each part of `page.py` works with: its settings, the systems that it starts, and its results."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from harness import Server, answers, free_ports
from kit.waiting import wait_until
from lan import Lan
from systems import START_SECONDS, Ours, System
from tables import Runs

PLAIN = "plain"
COMPILED = "compiled"
RELEASE = "last release"


@dataclass
class Experiment:
    """One run of one part."""

    stack: ExitStack
    directory: Path
    builds: dict[str, str]
    """The Python of each build, by the name of its column."""
    valkey: str
    runs: int
    seconds: float
    scale: float
    """The share of the usual amounts of data."""
    tables: dict[str, Runs] = field(default_factory=dict)
    peers: list[str] = field(default_factory=list)
    """The names and versions of the other databases that were started."""

    def note(self, table: str, row: str, column: str, value: float) -> None:
        """Record the result of one run."""
        self.tables.setdefault(table, {}).setdefault((row, column), []).append(value)

    def start[S: System](self, system: S) -> S:
        """Start a system, which ends with the experiment."""
        if system.version and not isinstance(system, Ours):
            self.peers.append(f"{system.name} {system.version}")
        self.stack.enter_context(system)
        return system

    def cluster(
        self,
        name: str = COMPILED,
        nodes: int = 3,
        settings: Mapping[str, object] | None = None,
        prefix: Sequence[str] = (),
        lan: Lan | None = None,
    ) -> Ours:
        """Start a cluster of the build with this name, or else of this Python's build."""
        command = [*prefix, self.builds.get(name, sys.executable), "-P", "-m", "balsadb.cli.serve"]
        return self.start(Ours(self.directory / name, nodes, settings, command, lan))

    def proxy(self, servers: str, build: str = COMPILED) -> tuple[str, int]:
        """Start a proxy of a build, and return its address and process id."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        command = [
            self.builds[build],
            "-P",
            "-m",
            "balsadb",
            "proxy",
            "--servers",
            servers,
            "--listen",
            address,
        ]
        proxy = Server("the proxy", command, self.directory / f"{build}-proxy")
        self.stack.callback(proxy.kill)
        proxy.start()
        wait_until(lambda: answers(address, "SET", "settled", "yes"), START_SECONDS, "the proxy")
        return address, proxy.pid

    def turns[T](self, items: Iterable[T], share: float = 1) -> Iterator[T]:
        """Yield each item once a round, for a share of the usual rounds but at least two.

        Every other round is reversed, so that a drift in the machine's speed favors no item.
        """
        order = list(items)
        for _ in range(max(2, round(share * self.runs))):
            yield from order
            order.reverse()


@contextmanager
def awake(system: System) -> Iterator[None]:
    """Resume a paused system for the block."""
    system.wake()
    yield
    system.sleep()
