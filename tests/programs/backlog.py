"""Task queues with a large backlog on three nodes, whose leader is killed during most steps.

    .venv-programs/bin/python tests/programs/backlog.py --jobs 500000 --python .venv-native/bin/python

`make programs` creates the first environment, and `make native` the second. BullMQ needs Node.js and
`npm install bullmq ioredis` in a directory whose `node_modules` is in NODE_PATH.

Each program gets a new cluster, which it finds through Sentinel. The backlog is copies of a real job.
A worker runs a few hundred jobs. The leader is killed during each step, or right after the step if that ends
quickly. A step that fails with a connection error is repeated. These are the steps:

* Celery: a worker starts and requeues 1,000 messages of a dead one; `purge()`.
* Dramatiq: maintenance requeues all jobs from a dead worker and drops as many dead letters; a worker starts;
  `flush()`.
* RQ: a worker starts, drops as many finished jobs as are queued, and requeues 1,000 of a dead one; `empty()`.
* BullMQ: `retryJobs()`; a worker starts and requeues 1,000 stalled jobs; `drain()`; `clean()`;
  `obliterate()`.

The program prints the time of each step, and the peak memory of a node.
The exit status is 1 if a command is refused, a count is wrong or the nodes' states differ.
"""

from __future__ import annotations

import argparse
import importlib
import os
import sys
import tempfile
import traceback
from pathlib import Path

TESTS = str(Path(__file__).resolve().parents[1])
NAMES = "rq", "dramatiq", "celery", "bullmq"


def main() -> int:
    parser = argparse.ArgumentParser(description="Task queues with a large backlog.")
    parser.add_argument("names", nargs="*", default=NAMES, help=f"of {', '.join(NAMES)} (default all)")
    parser.add_argument("--jobs", type=int, default=20_000, help="in each backlog (default 20000)")
    parser.add_argument("--python", default=sys.executable, help="that runs the nodes (default this one)")
    options = parser.parse_args()
    if not set(options.names) <= set(NAMES) or options.jobs < 10_000:
        parser.error(f"the names are {', '.join(NAMES)}, and --jobs is at least 10000")
    sys.path.insert(0, TESTS)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [TESTS, os.environ.get("PYTHONPATH")]))
    from programs.backlogs.trial import Trial

    failed = []
    for name in options.names:
        print(f"{name}, {options.jobs:,} jobs", flush=True)
        with tempfile.TemporaryDirectory(prefix="balsadb-backlog-") as directory:
            try:
                with Trial(Path(directory), options.python, options.jobs) as trial:
                    importlib.import_module(f"programs.backlogs.{name}_backlog").run(trial)
                    trial.compare_nodes()
            except Exception:
                traceback.print_exc()
                failed.append(name)
    print(f"failed: {', '.join(failed)}" if failed else "all counts are right")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
