"""Run the programs of this folder on a cluster of three nodes, and beside it on a Redis.

    python tests/programs/run.py [NAME ...]
    python tests/programs/run.py --url redis://HOST:PORT [NAME ...]    on a server of yours, which is emptied
    python tests/programs/run.py --proxy [NAME ...]                    on three nodes behind `balsadb proxy`
    python tests/programs/run.py --kills [NAME ...]                    the same, while leaders are killed
    python tests/programs/run.py --shard [NAME ...]                    behind the proxy, in a shard
    python tests/programs/run.py --spread [NAME ...]                   in a database of four shards

They use the packages of the Python that runs this. `make programs` has the newest in an environment of its
own, and `make programs PACKAGES="celery==5.3.* redis==4.6.*"` has others.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

FOLDER = Path(__file__).parent
PROGRAMS = sorted(path.stem.removeprefix("use_") for path in FOLDER.glob("use_*.py"))
OF_INDEPENDENT_KEYS = ["caches", "django", "django_redis", "flask_caching", "flask_limiter", "flask_session"]
"""The programs that run in a spread database."""
OF_MODULES = {
    *("checkpoint_conformance", "json", "langchain", "langgraph", "langgraph_store"),
    *("langchain_js", "node_search", "redis_om", "redis_om_node", "redisvl", "search"),
}
"""The programs that a Redis without modules can't run."""
OF_GUIDES = {"airflow": 900, "django_environ": 180}
"""The programs that start a cluster of their own and kill its leaders, with their time limits."""
SECONDS_MAX = 90
START = """
import asyncio, inspect, programs.use_{name} as program
done = program.main()
inspect.iscoroutine(done) and asyncio.run(done)
"""


def run(name: str, url: str, cluster_url: str = "") -> str | None:
    """Run one program on an empty server; return what it said when it failed."""
    with redis.Redis.from_url(url) as server:
        server.flushdb() if url.count("/") > 2 else server.flushall()
    seconds = OF_GUIDES.get(name, SECONDS_MAX)
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        try:
            done = subprocess.run(
                [sys.executable, "-c", START.format(name=name)],
                env={
                    **os.environ,
                    "REDIS_URL": url,
                    "CLUSTER_URL": cluster_url,
                    "PYTHONPATH": str(FOLDER.parent),
                },
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=seconds,
            )
            if done.returncode == 0:
                return None
        except subprocess.TimeoutExpired:
            print(f"not done after {seconds} s", file=output)
        output.seek(0)
        return output.read()


def run_all(where: str, url: str, names: list[str], cluster_url: str = "") -> int:
    """Run programs one after another and say how each went; return how many failed."""
    failed = 0
    for name in names:
        began = time.monotonic()
        problem = run(name, url, cluster_url)
        if problem is not None:  # some have races of their own: SAQ may take a new job for a lost one
            print(f"{where:8} {name:15} is tried again:\n{problem}", flush=True)
            problem = run(name, url, cluster_url)
        failed += problem is not None
        seconds = time.monotonic() - began
        print(f"{where:8} {name:15} {seconds:5.1f} s  {problem or 'works'}", flush=True)
    return failed


def for_redis(names: list[str]) -> list[str]:
    """Return the programs that also run on a Redis."""
    return sorted(set(names) - OF_MODULES - set(OF_GUIDES))


def run_on_both(names: list[str]) -> int:
    """Run programs on a cluster and on a Redis at the same time."""
    from balsadb.testing import LocalCluster
    from real_redis import real_redis

    with (
        tempfile.TemporaryDirectory() as directory,
        real_redis(Path(directory)) as port,
        LocalCluster(nodes=3) as cluster,
        ThreadPoolExecutor() as pool,
    ):
        cluster.wait_ready()
        cluster_url = f"balsadb://{','.join(cluster.servers)}"
        running = [
            pool.submit(run_all, "BalsaDB", f"redis://{cluster.servers[0]}", names, cluster_url),
            pool.submit(run_all, "Redis", f"redis://127.0.0.1:{port}", for_redis(names)),
        ]
        return sum(done.result() for done in running)


@contextlib.contextmanager
def killing_leaders(cluster):
    """Kill the leader and start it again, over and over meanwhile."""
    stop = threading.Event()

    def kill() -> int:
        for kills in itertools.count():
            if stop.wait(0.5):
                return kills
            cluster.kill(leader := cluster.wait_leader())
            cluster.start(leader)
            cluster.wait_ready()

    with ThreadPoolExecutor() as pool:
        killer = pool.submit(kill)
        try:
            yield
        finally:
            stop.set()
        print(f"{killer.result()} leaders were killed")


def run_through_proxy(names: list[str], in_shard: bool, is_spread: bool, has_kills: bool) -> int:
    """Run programs on a cluster through a proxy, which knows only the addresses of home."""
    from balsadb.cli.shard.split import Split
    from balsadb.client.tools.contact import Contact
    from balsadb.testing import LocalCluster
    from local_proxy import local_proxy
    from spreads import spread_over

    with LocalCluster(nodes=1 if is_spread else 3) as cluster, local_proxy(cluster.servers) as proxy:
        if is_spread:
            spread_over(cluster, 1, 4)
            return run_all("spread", f"redis://127.0.0.1:{proxy.port}/1", names)
        if in_shard:
            cluster.start_shard("programs")
            Split(Contact(",".join(cluster.servers)), "programs", [1], 3, 60).run(dry_run=False, force=False)
            return run_all("shard", f"redis://127.0.0.1:{proxy.port}/1", names)
        with killing_leaders(cluster) if has_kills else contextlib.nullcontext():
            return run_all("proxy", f"redis://127.0.0.1:{proxy.port}", names)


def main() -> None:
    """Do what the command line says."""
    parser = argparse.ArgumentParser(description="Run programs that use Redis.")
    parser.add_argument("--url", help="redis://HOST:PORT of a server whose data may be deleted")
    parser.add_argument("--proxy", action="store_true", help="through balsadb proxy")
    parser.add_argument(
        "--shard", action="store_true", help="through the proxy, in a database that was split off"
    )
    parser.add_argument("--kills", action="store_true", help="through the proxy, while leaders are killed")
    parser.add_argument("--spread", action="store_true", help="through the proxy, in a spread database")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(PROGRAMS))
    options = parser.parse_args()
    options.proxy = options.proxy or options.shard or options.spread or options.kills
    usual = [name for name in PROGRAMS if not (name in OF_GUIDES and (options.url or options.proxy))]
    names = options.names or (OF_INDEPENDENT_KEYS if options.spread else usual)
    if options.url:
        failed = run_all("", options.url, names)
    else:
        failed = (
            run_through_proxy(names, options.shard, options.spread, options.kills)
            if options.proxy
            else run_on_both(names)
        )
    runs = len(names) + (0 if options.url or options.proxy else len(for_redis(names)))
    print(f"{runs - failed} passed, {failed} failed")
    sys.exit(failed and 1)


if __name__ == "__main__":
    sys.path.append(str(FOLDER.parent))
    main()
