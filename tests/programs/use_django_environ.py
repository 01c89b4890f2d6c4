"""The site of docs/django.md, with django-environ: a visitor buys while leaders are killed."""

import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

from balsadb.testing import LocalCluster, free_ports
from kit.workers import Worker
from operations_page import DOCS, steps
from programs.guides import blocks, kill_leader, wait_for_port

LAPTOP = [step.command for step in steps((DOCS / "django.md").read_text().partition("## The cluster")[0])]


def start(program, cluster, directory, *more):
    """Start a job of the guide's first part, with all nodes in the place of its one."""
    (job,) = (line.removesuffix("&").removeprefix("python -m") for line in LAPTOP if program in line)
    exports = [line for line in LAPTOP if line.startswith("export ")]
    script = " && ".join(
        [*exports, subprocess.list2cmdline(["exec", sys.executable, "-m", *job.split(), *more])]
    )
    return Worker(["sh", "-c", script.replace("127.0.0.1:7001", ",".join(cluster.servers))], cwd=directory)


def main():
    with tempfile.TemporaryDirectory() as directory, LocalCluster(nodes=3) as cluster:
        for text in blocks("django.md", "python"):
            Path(directory, text.partition("\n")[0].removeprefix("# ")).write_text(text)
        (port,) = free_ports(1)
        visitor = build_opener(ProxyHandler({}), HTTPCookieProcessor())
        pages = []

        def buy():
            pages.append(visitor.open(f"http://127.0.0.1:{port}/", timeout=90).read().decode())

        with (
            start("celery", cluster, directory),
            start("runserver", cluster, directory, str(port)),
            ThreadPoolExecutor() as pool,
        ):
            wait_for_port(port)
            buy()
            for _ in range(3):
                killed = pool.submit(kill_leader, cluster)
                while not killed.done():
                    buy()
                killed.result()
                buy()
    assert pages == [f"total {7 * n}, cached {7 * n}\n" for n in range(1, len(pages) + 1)], pages
