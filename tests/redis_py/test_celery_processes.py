"""Celery knows `balsadb://` in processes that have not imported the application's module."""

from __future__ import annotations

import subprocess
import sys

import pytest

from balsadb.redis import Redis
from installed import require_package
from kit.workers import Worker

pytestmark = [pytest.mark.slow, pytest.mark.extra]

APP = """
import balsadb.redis.celery
from celery import Celery
app = Celery("shop", broker={url!r}, include=["jobs"])
app.conf.update(worker_pool_start_method="spawn", worker_proc_alive_timeout=60)
"""
JOBS = """
from celery import current_app, shared_task

@shared_task
def forward():
    current_app.send_task("other", queue="forwarded")
"""


def test_a_task_in_a_spawned_pool_can_send_a_task(url, tmp_path):
    require_package("celery")
    (tmp_path / "shop.py").write_text(APP.format(url=url))
    (tmp_path / "jobs.py").write_text(JOBS)
    celery = [sys.executable, "-m", "celery", "-A", "shop"]
    words = ["worker", "--concurrency", "1", "--without-mingle"]
    with Worker([*celery, *words], cwd=tmp_path):
        subprocess.run([*celery, "call", "jobs.forward"], cwd=tmp_path, check=True)
        with Redis.from_url(url) as client:
            assert client.blpop(["forwarded"], 60) is not None


def test_the_result_backend_needs_no_import(url):
    require_package("celery")
    program = f"from celery import Celery; print(Celery(backend={url!r}).AsyncResult('id').state)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=60) == "PENDING\n"
