"""With `broker_transport`, a program keeps its `redis://` URL, and imports nothing of ours."""

from __future__ import annotations

import subprocess
import sys

import pytest
import redis

from balsadb.cli.shard.split import Split
from balsadb.client.tools.contact import Contact
from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from installed import require_package
from kit.workers import Worker

pytestmark = [pytest.mark.slow, pytest.mark.extra]

TRANSPORT = "balsadb.redis.kombu:Transport"
APP = """
from celery import Celery, group
app = Celery("shop")
app.config_from_object({settings!r})
"""
WAITS = """
@app.task(name="waits")
def waits():
    from balsadb.redis.kombu.timeouts import is_waiting
    app.send_task("other", queue=f"waits: {is_waiting()}")

app.conf.beat_schedule = {"often": {"task": "waits", "schedule": 0.5}}
"""
FIRST_GROUP = """
import sys
from kombu.exceptions import OperationalError
assert "balsadb" not in sys.modules
try:
    group(app.signature("job", queue=queue) for queue in ("open", "blocked")).apply_async(retry=False)
except OperationalError as error:
    from balsadb import OutcomeUnknown
    print(isinstance(error.__cause__, OutcomeUnknown))
"""


@pytest.fixture
def settings(url):
    require_package("celery")
    return {"broker_url": url.replace("balsadb", "redis", 1) + "/0", "broker_transport": TRANSPORT}


def run(settings, program):
    text = APP.format(settings=settings) + program
    return subprocess.check_output([sys.executable, "-c", text], text=True, timeout=120).strip()


def test_beat_sends_tasks_to_a_worker_that_would_wait_in_an_outage(settings, url, tmp_path):
    (tmp_path / "shop.py").write_text(APP.format(settings=settings) + WAITS)
    celery = sys.executable, "-m", "celery", "-A", "shop"
    with (
        Worker([*celery, "worker", "--concurrency", "1", "--without-mingle"], cwd=tmp_path),
        Worker([*celery, "beat"], cwd=tmp_path),
        Redis.from_url(url) as client,
    ):
        assert client.blpop(["waits: True", "waits: False"], 120)[0] == b"waits: True"


@pytest.mark.parametrize("is_overridden", [False, True])
def test_results_get_our_backend(settings, is_overridden):
    settings["result_backend"] = ("" if is_overridden else "balsadb+") + settings["broker_url"]
    settings["override_backends"] = {"redis": "balsadb.redis.celery:Backend"} if is_overridden else {}
    program = """
app.backend.store_result("id", 7, "SUCCESS")
print(type(app.backend).__module__, app.AsyncResult("id").get(timeout=60))
"""
    assert run(settings, program) == "balsadb.redis.celery 7"


def test_tasks_and_results_reach_a_database_in_a_shard(settings):
    with LocalCluster(nodes=1) as home:
        shard = home.start_shard("jobs", nodes=1)
        Split(Contact(home.servers[0]), "jobs", [1], 1, 60).run(dry_run=False, force=False)
        url = f"redis://{home.servers[0]}/1"
        settings |= {"broker_url": url, "result_backend": f"balsadb+{url}"}
        run(
            settings, "app.send_task('job', ignore_result=True); app.backend.store_result('id', 7, 'SUCCESS')"
        )
        with redis.Redis.from_url(f"redis://{shard.servers[0]}/1") as client:
            assert client.exists("celery", "celery-task-meta-id") == 2


def test_a_group_that_loads_the_transport_says_that_it_is_sent_in_part(settings, url):
    with Redis.from_url(url) as client:
        client.set("blocked", "no list")
        assert run(settings, FIRST_GROUP) == "True"
        assert client.llen("open") == 1


def test_the_settings_can_be_shown(settings):
    settings["broker_url"] = "rediss://shop:secret@db1:7001,db2:7001/2"
    shown = run(settings, "print(app.bugreport())")
    assert "rediss://shop:**@db1:7001,db2:7001/2" in shown
    assert "secret" not in shown


def test_without_the_setting_a_further_redis_url_stays_with_kombu(settings):
    import kombu

    import balsadb.redis.kombu  # noqa: F401

    for transport, driver in (None, "redis"), (TRANSPORT, "balsadb"):
        connection = kombu.Connection("balsadb://db1;redis://db2", transport=transport).clone()
        connection.maybe_switch_next()
        assert connection.transport.driver_name == driver
