"""One global Clerk in a web application whose workers are forked after it was used."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from installed import require_package

pytestmark = pytest.mark.long

WORKERS = 4
REQUESTS = 250
INCREMENTS = 40


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
@pytest.mark.parametrize("kind", [["sync"], ["gthread", "--threads", "4"]], ids=lambda kind: kind[0])
def test_four_workers_count_to_ten_thousand(kind, tmp_path):
    require_package("gunicorn")
    options = ["--preload", "--workers", str(WORKERS), "--worker-class", *kind]
    with LocalCluster() as cluster, socket.create_server(("127.0.0.1", 0), backlog=128) as listener:
        gunicorn = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options, "--bind", f"fd://{listener.fileno()}", "preloaded"],
            cwd=Path(__file__).parent,
            env=os.environ | {"BALSADB_SERVERS": ",".join(cluster.servers), "HOME": str(tmp_path)},
            pass_fds=[listener.fileno()],
        )
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/{INCREMENTS}"
        try:
            with ThreadPoolExecutor(2 * WORKERS) as threads:
                answers = list(
                    threads.map(lambda _: urlopen(url, timeout=60).read().split(), range(REQUESTS))
                )
        finally:
            gunicorn.terminate()
            gunicorn.wait(30)
        with BlockingClerk(cluster.servers) as clerk:
            assert clerk.get("hits") == b"%d" % (REQUESTS * INCREMENTS)
    numbers = sorted(int(number) for _, *numbers in answers for number in numbers)
    assert numbers == list(range(1, REQUESTS * INCREMENTS + 1))
    assert len({worker for worker, *_ in answers}) == WORKERS
