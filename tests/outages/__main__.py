"""Runs real programs through outages, and judges what they saw: `make outages`.

    make outages                                                all columns; rewrites docs/outages.md
    make outages NAMES="frozen restore"                         some columns
    make outages NAMES="full --rows rq,proxy-rq --length long"  some cells
    make outages NAMES="redis-frozen redis-killed redis-full"   the libraries on Redis, where some fail

All rows share each outage of a three-node cluster. Each row runs two programs. The outage begins during a
call of the first program, and before a call of the second program. To catch writes in flight, the followers
are frozen 0.2 s before the fault. A busy worker finishes a task at those two moments instead. Tasks count
their runs in files.

An outage of 1.5 s is shorter than every client's timeout, and one of 45 s is longer than all but that of
Celery over `balsadb://`. One of 100 s also outlasts that timeout and a session. Behind the proxy, Celery and
the clients for Node.js have no timeout. The time to restore and restart the nodes comes on top, and can
exceed a timeout on a small machine.

A call may take 3 s more than its timeouts, and 1 s between two attempts. If all nodes restart, redis-py
without resend may also wait once for the set-up of its connection. CI runs the main rows with timeouts of 3 s
and outages of 8 s, and does not judge durations.

A run needs Linux with user namespaces, Node.js and an idle machine. The column `full` mounts file systems, so
it needs `unshare -rm python -m outages`.
"""

from __future__ import annotations

import argparse
import logging
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from outages import table
from outages.cells import Cell
from outages.columns import COLUMNS, REDIS_COLUMNS
from outages.deployment import Deployment
from outages.forms import FULL, SHORT, Form
from outages.programs import NODE_PACKAGES

ALL_COLUMNS = COLUMNS | REDIS_COLUMNS


class Starts:
    """Keeps the start of a deployment, which takes all CPUs, out of the outages of the others."""

    def __init__(self, deployments: int) -> None:
        self._turn = threading.Lock()
        self._all = threading.Barrier(deployments)

    @contextmanager
    def turn(self) -> Iterator[None]:
        """Let one deployment start and run its short outage. Then wait until all others have done so."""
        try:
            with self._turn:
                yield
        finally:
            self._all.wait()


def run_in_turn(form: Form, columns: list[str], directory: Path, starts: Starts) -> list[Cell]:
    """Run columns on one deployment."""
    directory /= "+".join(columns)
    shutil.rmtree(directory, ignore_errors=True)
    cells = []
    with ExitStack() as stack, ExitStack() as start:
        if form.timeout is None:
            start.enter_context(starts.turn())
        deployment = Deployment(stack, form, columns, directory)
        calls = stack.enter_context((directory / "calls.log").open("w", buffering=1))
        for column in columns:
            for outage in deployment.run(column):
                start.close()
                calls.writelines(f"{call}\n" for cell in outage for call in cell.history.calls)
                print(report(outage), flush=True)
                cells += outage
    return cells


def run(form: Form, columns: list[str], directory: Path) -> list[Cell]:
    """Run columns side by side. A failover whose pause is judged runs first, and alone."""
    cells = []
    if form.timeout is None and "failover" in columns:
        cells = run_in_turn(form, ["failover"], directory, Starts(1))
        columns = [column for column in columns if column != "failover"]
    if not columns:
        return cells
    shares = [columns[number :: form.clusters] for number in range(min(form.clusters, len(columns)))]
    starts = Starts(len(shares))
    with ThreadPoolExecutor(form.clusters) as pool:
        runs = [pool.submit(run_in_turn, form, share, directory, starts) for share in shares]
    return cells + [cell for one in runs for cell in one.result()]


def report(cells: list[Cell]) -> str:
    """Describe one outage, with one example of each fault in each cell."""
    seconds = [call.seconds or 0 for cell in cells for call in cell.history.within]
    lines = [f"{cells[0].column}, {cells[0].length}: {len(seconds)} calls, the longest {max(seconds)} s"]
    for cell in cells:
        for finding in {finding.fault: finding for finding in reversed(cell.findings)}.values():
            verdict = "FAILED" if finding in cell.failures else "listed"
            lines.append(f"  {verdict} {cell.row}, {cell.beginning}: {finding.fault}: {finding.evidence}")
    return "\n".join(lines)


def tabulate(form: Form, columns: list[str], cells: list[Cell]) -> table.Table:
    results: table.Table = {}
    for name, row in sorted(form.rows.items(), key=lambda item: (item[1].route.database, item[0])):
        for column in columns:
            if own := [cell for cell in cells if (cell.row, cell.column) == (name, column)]:
                results.setdefault(row.title, {})[ALL_COLUMNS[column].title] = table.summary(own)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m outages", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("columns", nargs="*", default=list(COLUMNS), help=", ".join(ALL_COLUMNS))
    parser.add_argument("--short", action="store_true", help="short timeouts, one length, the main rows")
    parser.add_argument("--length", choices=FULL.lengths, help="only outages of this length")
    parser.add_argument("--rows", help=f"only these, with commas between them: {', '.join(FULL.rows)}")
    parser.add_argument("--page", type=Path, help="write the results of the full form into this page's table")
    parser.add_argument("--logs", type=Path, default=Path("build/outages"), help="default: %(default)s")
    arguments = parser.parse_args()
    columns = arguments.columns
    on_redis = set(columns) <= set(REDIS_COLUMNS)
    if not on_redis and not set(columns) <= set(COLUMNS):
        parser.error(f"choose among {', '.join(COLUMNS)}, or among {', '.join(REDIS_COLUMNS)}")
    form = SHORT if arguments.short else FULL
    if arguments.length:
        form = form._replace(lengths={arguments.length: FULL.lengths[arguments.length]})
    if arguments.rows:
        names = arguments.rows.split(",")
        if unknown := set(names) - set(FULL.rows):
            parser.error(f"no such rows: {', '.join(unknown)}")
        form = form._replace(rows={name: FULL.rows[name] for name in names})

    directory = arguments.logs.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    logging.basicConfig(
        filename=directory / "programs.log", filemode="w", format="%(asctime)s %(threadName)s %(message)s"
    )
    if any(row.needs_node for row in form.rows.values()):
        install = ["npm", "install", "--no-audit", "--no-fund", "--prefix", directory, *NODE_PACKAGES]
        subprocess.run(install, check=True, stdout=subprocess.DEVNULL)

    cells = run(form, columns, directory)
    results = tabulate(form, columns, cells)
    if arguments.page and form is FULL and not on_redis:
        arguments.page.write_text(table.update(arguments.page.read_text(), results))
    failed = sum(bool(cell.failures) for cell in cells)
    print(f"\n{table.render(results)}\n{failed} of {len(cells)} cells failed. The logs are in {directory}.")
    return 1 if failed else 0


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # or Ctrl-C would wait for the threads
    sys.exit(main())
