"""Run redis-py's own tests through `balsadb.redis` on three nodes, while the leadership keeps moving.

    PYTHONPATH=tests .venv/bin/python -m suites.failover [--breaks 0.1] [tests/test_pipeline.py ...]

The status is 1 if a test fails every time for no known reason. The logs are in .venv-suites/failover.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
import threading
from dataclasses import replace

import redis

from balsadb.testing import LocalCluster
from suites.__main__ import FOLDER, RETRIES, report
from suites.catalogue import SUITES
from suites.differences import known_differences, reason_for
from suites.install import install
from suites.session import Result, run_tests

SECONDS_A_LEADER = 1.5
TOPICS = ["commands", "encoding", "function", "lock", "monitor", "pipeline", "pubsub", "scripting"]
FILES = [
    *(f"tests/{folder}test_{topic}.py" for folder in ("", "test_asyncio/") for topic in TOPICS),
    "tests/test_multiprocessing.py",
]
KNOWN = {
    "::test_client_pause": "a cluster of several nodes refuses it",
    "::test_client_pause_all": "a cluster of several nodes refuses it",
    "::test_memoryviews_are_not_packed": "it inspects the packed command",
    "::test_subscriber_mode_rejects_regular_command_after_ssubscribe": "it needs a Redis Cluster",
    "::test_connection_error_raised_when_connection_dies": "a subscriber moves instead of raising",
}
"""The reason for each pattern of tests that pass with redis-py's own connections on one node."""
MOCKING = [
    "test_base_exception",
    "test_cancelled_watch_transaction_does_not_reconnect_for_unwatch",
    "test_interrupted_command",
    "test_reconnect_socket_error",
]
"""Left out: they wait for a mock of redis-py's parser, which reads only the login here."""


def move_leader(cluster: LocalCluster, done: threading.Event) -> None:
    """Hand the leadership on until `done` is set."""
    while not done.wait(SECONDS_A_LEADER):
        host, _, port = cluster.servers[cluster.wait_leader() - 1].partition(":")
        with contextlib.suppress(redis.RedisError), redis.Redis(host, int(port)) as leader:
            leader.execute_command("RAFT", "TRANSFER")


def run(files: list[str], breaks: float, tests: list[str] | None = None) -> dict[str, Result]:
    """Run some tests of these files, or all, on a new cluster."""
    (suite,) = (suite for suite in SUITES if suite.name == "redis-py")
    suite, folder = replace(suite, needs=f"{suite.needs} msgspec"), FOLDER / "failover"
    install(suite, folder)
    with LocalCluster(nodes=3) as cluster:
        ports = [server.partition(":")[2] for server in cluster.servers]
        plugin = ("-p", "failover_plugin", f"--nodes={','.join(ports)}", f"--breaks={breaks}")
        chosen = ("-k", f"not ({' or '.join(MOCKING)})")
        suite = replace(suite, arguments=(*files, *suite.arguments[1:], *chosen, *plugin))
        done = threading.Event()
        mover = threading.Thread(target=move_leader, args=[cluster, done])
        mover.start()
        try:
            return run_tests(
                suite, folder, lambda: contextlib.nullcontext([int(ports[0])]), folder / "log", tests
            )
        finally:
            done.set()
            mover.join()


def main() -> None:
    """Do what the command line says."""
    parser = argparse.ArgumentParser(description="Run redis-py's tests through balsadb.redis.")
    parser.add_argument("--breaks", type=float, default=0.1, help="the share of writes that lose their reply")
    parser.add_argument("files", nargs="*", default=FILES, metavar="FILE", help="of redis-py's tests")
    options = parser.parse_args()
    known = known_differences("redis-py") | KNOWN
    results = run(options.files, options.breaks)
    results = {test: result for test, result in results.items() if result.outcome != "skipped"}
    for _ in range(RETRIES):
        failed = [test for test, result in results.items() if result.outcome == "failed"]
        if again := [test for test in failed if reason_for(test, results[test], known) is None]:
            print("tried again:", *again, sep="\n      ", flush=True)
            results |= run(options.files, options.breaks, again)
    unknown = report(results, known)
    passed = sum(result.outcome == "passed" for result in results.values())
    print(f"{passed} of {len(results)} tests pass; {unknown} unknown differences")
    sys.exit(unknown and 1)


if __name__ == "__main__":
    main()
