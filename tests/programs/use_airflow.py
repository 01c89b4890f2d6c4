"""Airflow with CeleryExecutor and the settings of docs/programs.md: a DAG runs while leaders are killed."""

import contextlib
import json
import os
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

from balsadb.testing import LocalCluster, free_ports
from kit.waiting import wait_until
from kit.workers import Worker, noted_runs
from programs.guides import blocks, kill_leader, wait_for_port

ROOT = Path(__file__).parents[2]
ENVIRONMENT = ROOT / "build/programs/airflow"
"""Airflow limits the versions of many libraries, so it shares none with the other programs."""
AIRFLOW = str(ENVIRONMENT / "bin/airflow")
TASKS = 9
HELD = 0, 3
"""The tasks that end only when a leader has been killed. Each has a successor."""

DAG = f"""
import os
from airflow.sdk import dag, task
from kit.waiting import wait_until
from kit.workers import note_run

@task
def step(number):
    os.chdir(os.environ["AIRFLOW_HOME"])
    note_run("runs", number)
    wait_until(lambda: number not in {HELD} or os.path.exists(f"release-{{number}}"), 240)

@dag
def steps():
    tasks = [step(number) for number in range({TASKS})]
    for before, after in zip(tasks, tasks[3:]):
        before >> after

steps()
"""
BROKER = """
import json
from airflow.providers.celery.executors.celery_executor_utils import app
with app.connection_for_read() as broker:
    print(json.dumps([broker.transport.driver_name, broker.default_channel.visibility_timeout]))
"""


def install():
    uv = sys.executable, "-m", "uv", "--quiet"
    subprocess.run([*uv, "venv", "--allow-existing", "--python", sys.executable, ENVIRONMENT], check=True)
    packages = "apache-airflow", "apache-airflow-providers-celery", "celery[redis]", "--editable", ROOT
    subprocess.run([*uv, "pip", "install", "--upgrade", "--python", ENVIRONMENT, *packages], check=True)


def configure(home, servers, port):
    (text,) = blocks("programs.md", "ini")
    (home / "airflow.cfg").write_text(text.replace("db1:7001,db2:7001,db3:7001", ",".join(servers)))
    (home / "dags").mkdir()
    (home / "dags/steps.py").write_text(DAG)
    os.environ.update(
        AIRFLOW_HOME=str(home),
        AIRFLOW__CORE__EXECUTOR="CeleryExecutor",
        AIRFLOW__CORE__LOAD_EXAMPLES="false",
        AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION="false",
        AIRFLOW__API__BASE_URL=f"http://127.0.0.1:{port}",
        AIRFLOW__API_AUTH__JWT_SECRET=os.urandom(64).hex(),
        PATH=f"{ENVIRONMENT / 'bin'}{os.pathsep}{os.environ['PATH']}",
        no_proxy="*",
    )


def query(home, text):
    with contextlib.closing(sqlite3.connect(home / "airflow.db", timeout=60)) as database:
        return database.execute(text).fetchall()


def main():
    install()
    with tempfile.TemporaryDirectory() as directory, LocalCluster(nodes=3) as cluster:
        home = Path(directory)
        (port,) = free_ports(1)
        configure(home, cluster.servers, port)
        for words in "db migrate", "dags reserialize", "dags trigger steps":
            subprocess.run([AIRFLOW, *words.split()], check=True)
        said = subprocess.check_output([ENVIRONMENT / "bin/python", "-c", BROKER], text=True)
        assert json.loads(said.splitlines()[-1]) == ["balsadb", 24 * 3600], said

        with contextlib.ExitStack() as running:
            running.enter_context(Worker([AIRFLOW, "api-server", "--host", "127.0.0.1", "--port", str(port)]))
            wait_for_port(port)
            for words in "celery worker --concurrency 2", "scheduler":
                running.enter_context(Worker([AIRFLOW, *words.split(), "--skip-serve-logs"]))
            for held in map(str, HELD):
                wait_until(lambda held=held: held in noted_runs(home / "runs"), 240, f"task {held}")
                kill_leader(cluster)
                (home / f"release-{held}").touch()
            ended = "SELECT state FROM dag_run WHERE state IN ('success', 'failed')"
            assert wait_until(lambda: query(home, ended), 240, "the DAG", every=1) == [("success",)]
        assert query(home, "SELECT state, try_number FROM task_instance") == [("success", 1)] * TASKS
        assert sorted(map(int, noted_runs(home / "runs"))) == list(range(TASKS))
