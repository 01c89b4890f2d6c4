"""The unit file: judged by `systemd-analyze verify` where there is one, and by what it must say."""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
import shlex
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import redis

from balsadb.daemon import systemd
from balsadb.server.bootstrap import Bootstrap
from balsadb.server.config import make_config
from balsadb.server.node import DRAIN_SECONDS_MAX
from balsadb.server.peers import joining
from balsadb.server.runtime.failure import EXIT_FAULT
from balsadb.testing import free_ports
from balsadb.util.address import parse_address
from deploy.settings import parse_serve
from installed import require, require_ability
from operations_page import GUIDES, settings

FOLDER = Path(__file__).parents[2] / "deploy/systemd"
UNIT = FOLDER / "balsadb.service"
SETTINGS = tomllib.loads((FOLDER / "balsadb.toml").read_text())


def values(name: str) -> list[str]:
    lines = UNIT.read_text().splitlines()
    return [line.partition("=")[2] for line in lines if line.startswith(f"{name}=")]


def value(name: str) -> str:
    (found,) = values(name)
    return found


@pytest.mark.parametrize("name", ["balsadb.service", "balsadb-proxy.service", "balsadb-shard@.service"])
def test_systemd_takes_the_unit_without_a_word(tmp_path, name):
    analyze = require("systemd-analyze")
    # It looks for the program and the user too, which are not here.
    program = tmp_path / "balsadb"
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    text = (FOLDER / name).read_text().replace("/opt/balsadb/bin/balsadb", str(program))
    text = text.replace("User=balsadb", "User=daemon").replace("Group=balsadb", "Group=daemon")
    (tmp_path / name).write_text(text)
    done = subprocess.run(
        [analyze, "verify", "--man=no", "--recursive-errors=no", str(tmp_path / name)],
        capture_output=True,
        text=True,
        timeout=60,
    )
    said = [line for line in done.stderr.splitlines() if "balsadb" in line]
    assert (done.returncode, said) == (0, [])


def test_a_node_that_can_not_trust_its_data_is_left_to_people_and_any_other_is_started_again():
    assert value("Restart") == "on-failure"
    assert value("RestartPreventExitStatus").split() == [str(EXIT_FAULT)]


def test_failed_starts_do_not_make_systemd_refuse_the_start_after_the_repair():
    assert value("StartLimitIntervalSec") == "0"


def test_it_stops_by_the_signal_that_drains_and_has_the_time_for_it():
    assert value("KillSignal") == "SIGTERM"
    assert int(value("TimeoutStopSec")) > 2 * DRAIN_SECONDS_MAX


@pytest.fixture
def manager(monkeypatch):
    """The socket at which systemd waits for messages."""
    require_ability("Linux")  # for an abstract socket
    name = f"balsadb-{secrets.token_hex(8)}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{name}")
        manager.settimeout(60)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}")
        yield manager


@pytest.mark.slow
@pytest.mark.extra
def test_a_node_and_a_proxy_report_their_start_and_their_stop_and_survive_a_reload(manager, tmp_path):
    node, peer, proxy = (f"127.0.0.1:{port}" for port in free_ports(3))
    serve = f"serve --data-dir {tmp_path} --listen {node} --peer-listen {peer} --http-listen off"
    units = [("balsadb", node, serve), ("balsadb-proxy", proxy, f"proxy --servers {node} --listen {proxy}")]
    with contextlib.ExitStack() as stack:
        processes = []
        for name, address, words in units:
            unit = (FOLDER / f"{name}.service").read_text()
            assert "\nType=notify\n" in unit
            process = stack.enter_context(subprocess.Popen([sys.executable, "-m", "balsadb", *words.split()]))
            stack.callback(process.kill)
            processes.append(process)
            # A node repeats its message, with a status.
            while manager.recv(1024) != (b"READY=1\nSTATUS=ready" if name == "balsadb" else b"READY=1"):
                pass
            reload = re.search(r"\nExecReload=(.*)", unit)[1].replace("$MAINPID", str(process.pid))
            subprocess.run(shlex.split(reload), check=True)
            with redis.Redis(*parse_address(address)) as client:
                assert client.set("key", name)
        for process in reversed(processes):
            process.terminate()
            while not manager.recv(1024).startswith(b"STOPPING=1"):
                pass
            assert process.wait(60) == 0


@pytest.mark.parametrize(
    ("seconds", "status"), [(60, b"ready"), (0, b"no leader is known")], ids=["elected", "waits for others"]
)
def test_a_node_has_started_once_it_serves_or_has_waited_for_the_others(
    manager, monkeypatch, seconds, status
):
    monkeypatch.setattr(systemd, "START_SECONDS_MAX", seconds)
    reasons = iter(["no leader is known"] * 2)

    async def first_message() -> bytes:
        reporting = asyncio.create_task(systemd.report(lambda: next(reasons, None)))
        message = await asyncio.to_thread(manager.recv, 1024)
        reporting.cancel()
        return message

    assert asyncio.run(first_message()) == b"READY=1\nSTATUS=" + status


def test_a_new_node_of_a_shard_has_started_while_it_waits_for_its_cluster(manager, monkeypatch, tmp_path):
    async def refuse(address, words, ports):
        raise ConnectionRefusedError("nobody listens")

    monkeypatch.setattr(joining, "ask", refuse)
    monkeypatch.setattr(systemd, "START_SECONDS_MAX", 0)
    monkeypatch.setattr(systemd, "LOOK_SECONDS", 0.01)
    node, peer, parent = (f"127.0.0.1:{port}" for port in free_ports(3))
    flags = f"serve --shard cache --data-dir {tmp_path} --listen {node} --peer-listen {peer} --join {parent}"
    bootstrap = Bootstrap(parse_serve(flags.split(), {}))

    async def reason() -> bytes:
        waiting = asyncio.create_task(bootstrap.identify())
        while b"no cluster" not in (message := await asyncio.to_thread(manager.recv, 1024)):
            pass
        waiting.cancel()
        return message

    assert asyncio.run(reason()).decode() == f"READY=1\nSTATUS=no cluster answers at --join {parent}"


def test_a_status_is_one_line(manager, monkeypatch):
    monkeypatch.setattr(systemd, "START_SECONDS_MAX", 0)

    async def first_message() -> bytes:
        reporting = asyncio.create_task(systemd.report(lambda: "it says\nSTOPPING=1"))
        message = await asyncio.to_thread(manager.recv, 1024)
        reporting.cancel()
        return message

    assert asyncio.run(first_message()) == b"READY=1\nSTATUS=it says STOPPING=1"


def test_a_message_that_nobody_takes_does_no_harm(monkeypatch, tmp_path):
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "gone"))
    systemd.notify("READY=1")


def test_it_may_open_the_files_that_ten_thousand_clients_need():
    assert int(value("LimitNOFILE")) >= 20_000


@pytest.mark.parametrize("name", ["NoNewPrivileges", "PrivateTmp", "ProtectHome", "RestrictSUIDSGID"])
def test_it_is_confined(name):
    assert value(name) == "yes"
    assert value("ProtectSystem") == "strict"
    assert value("CapabilityBoundingSet") == ""


def test_the_settings_are_those_of_balsadb_serve():
    given = {name.replace("-", "_"): v for name, v in SETTINGS.items()}
    config = make_config(given)
    assert f"--config /etc/{value('ConfigurationDirectory')}/balsadb.toml" in value("ExecStart")
    assert config.data_dir == f"/var/lib/{value('StateDirectory')}"
    assert config.cluster[config.id].partition(":")[0] == config.advertise.partition(":")[0]


def test_a_shard_runs_like_any_node_with_ports_and_a_directory_of_its_own():
    def read(text: str) -> list[list[str]]:
        return [line.split("=", 1) for line in text.splitlines() if not line.startswith("#") and "=" in line]

    lines = read((FOLDER / "balsadb-shard@.service").read_text().replace("%i", "cache"))
    own = {
        line[0]: line[1] for line, usual in zip(lines, read(UNIT.read_text()), strict=True) if line != usual
    }
    assert set(own) == {"Description", "ExecStart", "StateDirectory"}
    words = own["ExecStart"].split()[2:]
    given = tomllib.loads((FOLDER / "balsadb-shard.toml").read_text()) | dict(
        zip(words[::2], words[1::2], strict=True)
    )
    shard, home = (
        make_config({name.strip("-").replace("-", "_"): one for name, one in table.items()})
        for table in (given, SETTINGS)
    )
    assert (shard.shard, shard.join, shard.peer_address) == ("cache", home.advertise, "db1:8002")
    assert shard.data_dir == f"/var/lib/{own['StateDirectory']}" != home.data_dir
    assert {shard.listen, shard.http_listen}.isdisjoint({home.listen, home.http_listen})


def test_the_page_on_operation_shows_these_settings():
    assert settings(GUIDES["operations"])["db1"] == (FOLDER / "balsadb.toml").read_text()
