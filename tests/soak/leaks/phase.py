"""The phase without faults, from the start of its cluster to its findings."""

from __future__ import annotations

import contextlib
import traceback
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from soak.leaks import probe
from soak.leaks.client import Client
from soak.leaks.probe import Lines
from soak.leaks.processes import Process, ask_probes, started
from soak.leaks.rule import ROUNDS, Heap, left_by_each
from soak.leaks.work import COMMANDS, EACH_COMMAND, EACH_CONNECTION, PREPARATION, Work, run_on_each
from soak.logs import check_log
from soak.report import table

WARM_UP_ROUNDS = 2
SETTLING_WRITES = 8
"""So many small writes through each process displace the round's log entries from the caches."""
LINES_SHOWN = 3


@dataclass
class LeakPhase:
    """Writes its results to the directory `out`."""

    out: Path
    works: Sequence[Work] = (EACH_COMMAND, EACH_CONNECTION)
    wrapper: str = probe.__name__
    findings: list[str] = field(default_factory=list)
    _rows: list[Sequence[object]] = field(default_factory=list)

    def run(self) -> str:
        """Run the phase, and return its report."""
        logs = self.out / "leak-logs"
        logs.mkdir()
        (self.out / "leaks.txt").touch()
        try:
            with started(self.wrapper, logs) as processes:
                self._run_works(processes)
        except Exception:
            self.findings.append(f"the phase ended early: {traceback.format_exc()}")
        for log in sorted(logs.iterdir()):
            self.findings += check_log(log)
        figures = table([("left behind by", "objects", "bytes"), *self._rows])
        text = "\n".join([figures, "", f"{len(self.findings)} findings", *self.findings])
        (self.out / "leaks.txt").write_text(text + "\n")
        return text

    def _run_works(self, processes: list[Process]) -> None:
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(contextlib.closing(Client(one.address))) for one in processes]
            run_on_each(clients[:1], PREPARATION)
            run_on_each(clients, COMMANDS)  # imports libraries, whose objects would slow every measurement
            ask_probes(processes, "trace")
            for work in self.works:
                rounds = [_run_round(work, processes, clients) for _ in range(WARM_UP_ROUNDS + ROUNDS)]
                for at, process in enumerate(processes):
                    self._judge(work, process, [heaps[at] for heaps in rounds[WARM_UP_ROUNDS:]])

    def _judge(self, work: Work, process: Process, rounds: list[Lines]) -> None:
        totals = [Heap(*map(sum, zip(*lines.values(), strict=True))) for lines in rounds]
        left = left_by_each(totals, work.operations)
        self._rows.append((f"a {work.operation}, in {process.name}", *(f"{size:.3f}" for size in left)))
        if left.exceeds(work.limit):
            self.findings.append(
                f"{process.name} leaks {left.objects:.2f} objects and {left.bytes:.0f} bytes for each "
                f"{work.operation}. These lines grew most: {_grown_most(rounds[0], rounds[-1])}"
            )


def _run_round(work: Work, processes: list[Process], clients: list[Client]) -> list[Lines]:
    work.run_round(processes, clients)
    _close_abandoned_sessions(processes, clients)
    for _ in range(SETTLING_WRITES):
        run_on_each(clients, ["SET settled 1"])
    run_on_each(clients, ["GET settled"])  # now every node has applied every write
    return ask_probes(processes, "measure")


def _close_abandoned_sessions(processes: list[Process], clients: list[Client]) -> None:
    """Close the sessions of clients that left the proxy during a command. They would expire later."""
    (held,) = ask_probes(processes[-1:], "sessions")
    (known,) = ask_probes(processes[:1], "sessions")
    run_on_each(clients[:1], [f"SESSION CLOSE {session}" for session in known if session not in held])


def _grown_most(first: Lines, last: Lines) -> str:
    growth = [(size - first.get(line, (0, 0))[1], line) for line, (_, size) in last.items()]
    return ", ".join(f"{line} ({size:+,} bytes)" for size, line in sorted(growth, reverse=True)[:LINES_SHOWN])
