"""The guides to set up, upgrade and restore a cluster, under the shipped unit, with data on a mount point.

Their commands run as they stand, except that nothing is compiled, the volume is a tmpfs, and `scp` is `cp`.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess

import pytest

from balsadb import __version__
from compatibility.releases import LAST, ROOT, sources
from e2e.network import Network
from e2e.systemd.machine import Machine
from installed import require
from kit.waiting import wait_until
from operations_page import GUIDES, Block, read, settings, steps

pytestmark = [pytest.mark.long, pytest.mark.needs("Linux")]

SERVERS = ("db1", "db2", "db3")
DESK = "db1"
"""Where commands are typed that name no machine."""
PACKAGE = ("pyproject.toml", "hatch_build.py", "README.md")


class Operator:
    def __init__(self, machines):
        self.machines = machines
        self._exports = ""

    def run(self, name, command, statuses=(0,), online=False):
        done = self.machines[name].run(self._exports + command, online=online)
        print(f"{name}# {command}\n{done.stdout}")
        assert done.returncode in statuses, self.machines[name].run("journalctl -u balsadb -n 30").stdout
        return done.stdout

    def everywhere(self, command, online=False):
        for name in SERVERS:
            self.run(name, command, online=online)

    def follow(self, text):
        for step in steps(text):
            name = step.machine or DESK
            if step.command.startswith("export "):
                self._exports += f"{step.command}\n"
            elif step.command.startswith("scp "):
                self.copy(name, *step.command.split()[2:])
            else:
                output = self.run(name, step.command, step.statuses)
                assert all(line in output for line in step.shown)

    def copy(self, here, *files):
        places = [file.replace("~", "/root").rpartition(":") for file in files]
        paths = [self.machines[name or here].path(path) for name, _, path in places]
        subprocess.run(["cp", "--preserve=mode", *paths], check=True)


def block(guide, words):
    """Return the block of a guide that has these words."""
    texts = ("\n".join(part.lines) for part in read(GUIDES[guide]) if isinstance(part, Block))
    [text] = (text for text in texts if words in text)
    return text.replace("BALSADB_NATIVE=1 ", "")


@pytest.fixture
def operator(tmp_path):
    """Three machines, each with the clones `old` and `new`."""
    require("curl")
    sources(LAST, tmp_path / "old", *PACKAGE)
    with Network(SERVERS, tmp_path) as network, contextlib.ExitStack() as stack:
        machines = {}
        for name, place in network.machines.items():
            machine = machines[name] = Machine(name, place, tmp_path / name)
            stack.callback(machine.close)
            wait_until(machine.is_up, 60, "systemd has started")
            shutil.copytree(tmp_path / "old", machine.path("/root/old"))
            for folder in ("src", "deploy"):
                shutil.copytree(ROOT / folder, machine.path("/root/new") / folder)
            for file in PACKAGE:
                shutil.copy(ROOT / file, machine.path("/root/new"))
        yield Operator(machines)


def set_up(operator, clone):
    guide = GUIDES["operations"]
    operator.everywhere(f"cd {clone}\n{block('operations', 'python3 -m venv')}", online=True)
    operator.everywhere(f"cd new\n{block('operations', 'useradd')}")
    volume = block("operations", "LABEL=").replace("LABEL=balsadb", "tmpfs").replace("ext4", "tmpfs")
    for name, machine in operator.machines.items():
        text = settings(guide)["db1"].replace('name = "db1"', f'name = "{name}"')
        machine.path("/etc/balsadb/balsadb.toml").write_text(text)
        machine.path("/etc/fstab").write_text(f"{volume}\n")
    operator.everywhere(re.search(r"`(mkdir -p /var/lib/balsadb [^`]+)`", guide)[1])
    operator.everywhere(
        "mountpoint /var/lib/balsadb && mkdir -m 700 /var/lib/balsadb/lost+found"
    )  # as on ext4
    operator.follow(guide)
    operator.run("db3", "until curl -fsS http://db3:9001/readyz; do sleep 1; done")


@pytest.mark.timeout(900)
def test_a_cluster_is_set_up_and_restored(operator):
    set_up(operator, "new")
    operator.run(DESK, "balsadb backup monday.balsa && balsadb put user:1 Later")
    for name in SERVERS[1:]:
        operator.copy(DESK, "~/monday.balsa", f"{name}:~/")
    operator.follow(GUIDES["restore"])
    operator.everywhere("mountpoint /var/lib/balsadb")

    # systemd's default limit is five starts in ten seconds.
    operator.run("db3", "echo 'memry = 1' >> /etc/balsadb/balsadb.toml")
    operator.run("db3", "for _ in $(seq 8); do systemctl restart balsadb && exit 1; done; exit 0")
    operator.run("db3", "sed -i /memry/d /etc/balsadb/balsadb.toml && systemctl restart balsadb")


@pytest.mark.timeout(900)
def test_a_cluster_is_upgraded_after_a_node_has_gone_back(operator):
    set_up(operator, "old")
    for clone in ("new", "old"):
        operator.everywhere(f"cd {clone}\n{block('upgrading', 'pip wheel')}", online=True)
    restarts, finish = GUIDES["upgrading"].split("## Finish it")
    operator.follow(restarts)

    operator.run("db1", f"systemctl stop balsadb\n{block('upgrading', f'-{LAST}-')}\nsystemctl start balsadb")
    operator.run("db1", "until curl -fsS http://db1:9001/readyz; do sleep 1; done")
    assert LAST in operator.run("db1", "balsadb --version")
    assert operator.run("db1", "balsadb get user:1") == "Ada\n"

    operator.follow(restarts + finish)
    assert __version__ in operator.run("db1", "balsadb --version")
    assert operator.run("db1", "balsadb get user:1") == "Ada\n"
