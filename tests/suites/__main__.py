"""Run other projects' own test suites on a Redis and on one BalsaDB node, and print the tests that differ.

    make suites NAMES="rq kombu"
    make suites NAMES="--again rq"    only the tests that differed the last time
    make suites NAMES="--proxy"       through `balsadb proxy`

The status is 1 if a test stops the node, or differs without an entry in differences.toml. Suites, logs and
results are in .venv-suites/NAME. Redis is the redis-server on the PATH; a suite runs once on each version.
A suite for Redis Cluster runs on three masters and on a database spread over four nodes, without the proxy.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from balsadb.testing import LocalCluster
from installed import find, require
from local_proxy import local_proxy
from real_redis import free_port, real_redis
from spreads import spread_over
from suites.catalogue import SUITES, Suite
from suites.differences import known_differences, reason_for
from suites.install import install
from suites.session import BrokenSuite, Result, run_tests

FOLDER = Path(__file__).resolve().parents[2] / ".venv-suites"
RETRIES = 2
"""Many tests depend on timing, so one that fails for no known reason is tried again on a new node."""


@contextlib.contextmanager
def redis_server() -> Iterator[list[int]]:
    """Run an empty Redis."""
    with tempfile.TemporaryDirectory() as directory, real_redis(Path(directory)) as port:
        yield [port]


@contextlib.contextmanager
def redis_cluster() -> Iterator[list[int]]:
    """Run an empty Redis Cluster of three masters."""
    with contextlib.ExitStack() as stack:
        ports = []
        for _ in range(3):
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            options = "--cluster-enabled", "yes", "--cluster-port", str(free_port())
            ports.append(stack.enter_context(real_redis(directory, *options)))
        cli, addresses = require("redis-cli"), [f"127.0.0.1:{port}" for port in ports]
        subprocess.check_output([cli, "--cluster", "create", *addresses, "--cluster-yes"], timeout=60)
        for port in ports:
            while b"state:ok" not in subprocess.check_output([cli, "-p", str(port), "CLUSTER", "INFO"]):
                time.sleep(0.1)
        yield ports


@contextlib.contextmanager
def node(log: Path, proxied: bool = False, spread: bool = False) -> Iterator[list[int]]:
    """Run an empty node, or four with database 0 spread, perhaps behind a proxy. Keep their logs."""
    with LocalCluster(nodes=1) as cluster:
        shards = spread_over(cluster, 0, 4) if spread else [cluster]
        if proxied:
            with local_proxy(cluster.servers) as proxy:
                yield [proxy.port]
        else:
            yield [int(shard.servers[0].rpartition(":")[2]) for shard in shards]
        with open(log, "ab") as file:
            file.writelines(one.log_path.read_bytes() for shard in shards for one in shard.nodes.values())


def load(path: Path) -> dict[str, Result]:
    """Read results; there are none without the file."""
    kept = json.loads(path.read_text()) if path.exists() else {}
    return {test: Result(*result) for test, result in kept.items()}


def passing_on_redis(suite: Suite, folder: Path, version: str) -> list[str]:
    """Return the tests that use a Redis and pass; if the suite says so, also those for a newer Redis."""
    kept, log = folder / f"redis-{version}.json", folder / "redis.log"
    if not kept.exists():
        log.write_text("")
        server = redis_cluster if suite.spread else redis_server
        kept.write_text(json.dumps(run_tests(suite, folder, server, log), indent=1))
    tests = [test for test, result in load(kept).items() if result.outcome == "passed" and result.used]
    if suite.newer:
        tests += [test for test, result in load(kept).items() if "version required >=" in result.message]
    if not tests:
        kept.unlink()
        raise BrokenSuite(f"{suite.name}: no test passes on Redis; see {log}")
    return tests


def run_on_node(
    suite: Suite, folder: Path, tests: list[str] | None, again: bool, proxied: bool = False
) -> dict[str, Result]:
    """Return how some tests, or all, go on a node."""
    name = "proxy" if proxied else "balsadb"
    kept, log, node_log = folder / f"{name}.json", folder / f"{name}.log", folder / f"{name}-node.log"
    log.write_text("")
    node_log.write_text("")
    run = partial(run_tests, suite, folder, partial(node, node_log, proxied, suite.spread), log)
    known = known_differences(suite.name, proxied)
    results = {test: result for test, result in load(kept).items() if again and result.outcome == "passed"}
    results |= run(None if tests is None else [test for test in tests if test not in results])
    tests = tests or list(results)
    for _ in range(RETRIES):
        failed = [test for test in tests if results[test].outcome == "failed"]
        unknown = [test for test in failed if reason_for(test, results[test], known) is None]
        results |= run(unknown)
        for test in unknown:
            if results[test].outcome == "passed":
                print(f"  passed when tried again: {test}")
    kept.write_text(json.dumps(results, indent=1))
    return {test: results[test] for test in tests}


def report(results: dict[str, Result], known: dict[str, str]) -> int:
    """Print the tests that do not pass, by reason; return how many have none."""
    by_reason: dict[str | None, list[str]] = {}
    for test, result in results.items():
        if result.outcome != "passed":
            by_reason.setdefault(reason_for(test, result, known), []).append(test)
    unknown = by_reason.pop(None, [])
    for reason, tests in by_reason.items():
        print(f"  {reason} ({len(tests)})", *tests, sep="\n      ")
    for test in unknown:
        outcome, message, _ = results[test]
        print(f"  {outcome.upper()} {test}\n      {' '.join(message.split())[:200]}")
    return len(unknown)


def main() -> None:
    """Do what the command line says."""
    suites = {suite.name: suite for suite in SUITES}
    parser = argparse.ArgumentParser(description="Run other projects' test suites on a Redis and on a node.")
    parser.add_argument("--again", action="store_true", help="only the tests that differed the last time")
    parser.add_argument("--proxy", action="store_true", help="through balsadb proxy")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(suites))
    options = parser.parse_args()
    if strange := set(options.names) - set(suites):
        parser.error(f"no suite {', '.join(sorted(strange))}; there are {', '.join(suites)}")
    program = find("redis-server") or sys.exit("the suites need redis-server (apt install redis-server)")
    version = re.findall(r"v=(\S+)", subprocess.check_output([program, "--version"], text=True))[0]
    unknown = 0
    for name in options.names or suites:
        suite, folder = suites[name], FOLDER / name
        if suite.spread and options.proxy:
            print(f"{name} does not run through the proxy")
            continue
        print(f"{name} {suite.version}; logs are in {folder}", flush=True)
        install(suite, folder)
        try:
            tests = None if suite.of_modules else passing_on_redis(suite, folder, version)
            results = run_on_node(suite, folder, tests, options.again, options.proxy)
        except BrokenSuite as error:
            sys.exit(str(error))
        unknown += report(results, known_differences(name, options.proxy))
        passed = sum(result.outcome == "passed" for result in results.values())
        reference = f"{version} or need a newer one" if suite.newer else version
        counted = "need modules" if suite.of_modules else f"pass on Redis {reference}"
        print(f"{name}: {len(results)} tests {counted}, {passed} of them on BalsaDB", flush=True)
    print(f"{unknown} unknown differences")
    sys.exit(unknown and 1)


if __name__ == "__main__":
    main()
