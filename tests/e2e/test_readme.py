"""What the README shows, typed as it stands there by a user with a fresh clone, in networks of its own.

So the ports and addresses are those of the README, whatever else runs here. No registry can be reached from
there: pip builds and installs the clone, and the packages that this needs are those of this test.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
import venv
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from e2e.network import Namespace, Network
from installed import lacks, require
from operations_page import Block, read, steps

pytestmark = pytest.mark.extra

ROOT = Path(__file__).parents[2]
TEXT = (ROOT / "README.md").read_text()
RUN, TEST, INSTALL, SERVE, FIRST_GET, JOIN_TWO, JOIN_THREE, SECRETS, NODE, EXPORT, *CLIENTS = steps(TEXT)
(COUNTER,) = [block for block in read(TEXT) if isinstance(block, Block) and block.language == "python"]
(DASHBOARD,) = re.findall(r"http://[\d.:]+/", RUN.command)
CLONED = (".ci", ".python-version", "Makefile", "README.md", "hatch_build.py", "pyproject.toml", "src")
"""What it takes of a clone to install and run it."""
FETCH = """
import sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
for url in sys.argv[1:]:
    print(opener.open(url).read().decode())
"""


class Terminals:
    """Those of a user in one directory of one machine."""

    def __init__(self, place: Namespace, directory: Path, variables: dict[str, str]) -> None:
        self._place, self._directory, self._variables = place, directory, variables
        self._running: dict[subprocess.Popen[bytes], Path] = {}

    def type(self, line: str) -> str:
        """Type a line and return what it prints."""
        done = subprocess.run(self._inside(line), env=self._variables, capture_output=True, text=True)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    def fetch(self, *urls: str) -> str:
        """Return pages, which must all be there."""
        return self.type(shlex.join([sys.executable, "-I", "-S", "-c", FETCH, *urls]))

    def start(self, line: str) -> subprocess.Popen[bytes]:
        """Type a line into a terminal of its own, and leave it running."""
        path = self._directory / f"terminal-{len(self._running)}"
        with open(path, "wb") as screen:
            process = subprocess.Popen(
                self._inside(f"exec {line}"),
                env=self._variables,
                stdin=subprocess.DEVNULL,
                stdout=screen,
                stderr=screen,
                start_new_session=True,
            )
        self._running[process] = path
        return process

    def wait_for(self, process: subprocess.Popen[bytes], text: str) -> str:
        """Return what a terminal shows, once that has a text. Nothing that was started may end meanwhile."""
        while text not in (shown := self._running[process].read_text()):
            for one, path in self._running.items():
                assert one.poll() is None, path.read_text()
            time.sleep(0.05)
        return shown

    def interrupt(self, process: subprocess.Popen[bytes]) -> int:
        """Press Ctrl-C in a terminal, and return the status of what ran there."""
        os.killpg(process.pid, signal.SIGINT)
        return process.wait()

    def close(self) -> None:
        """End all that still runs."""
        running = [process for process in self._running if process.poll() is None]
        for process in running:
            os.killpg(process.pid, signal.SIGTERM)
        for process in running:
            process.wait()

    def _inside(self, line: str) -> list[str]:
        # A process that enters the place starts at the root of its file system.
        return self._place.inside("bash", "-c", f"cd {shlex.quote(str(self._directory))} && {line}")


def clone(target: Path) -> Path:
    target.mkdir()
    for name in CLONED:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, target / name, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / name, target)
    return target


@pytest.fixture(scope="module")
def variables(tmp_path_factory) -> dict[str, str]:
    """The environment of a user whose Pythons find all packages of this one, but not BalsaDB."""
    require("ip")
    if os.geteuid() != 0:
        lacks("root")
    packages = tmp_path_factory.mktemp("packages")
    for folder in (Path(path) for path in sys.path if path.endswith("-packages")):
        for path in folder.glob("*"):
            if not re.match(r"balsadb|pip\b", path.name) and not (packages / path.name).exists():
                (packages / path.name).symlink_to(path)
    ours = ("PYTHON", "BALSADB_", "PIP_", "MAKE", "MFLAGS", "VIRTUAL_ENV")
    return {name: value for name, value in os.environ.items() if not name.startswith(ours)} | {
        "PYTHON": sys.executable,
        "LOCK": "",
        "PYTHONPATH": str(packages),
        "PIP_NO_INDEX": "1",
        "PIP_NO_DEPS": "1",
        "PIP_NO_BUILD_ISOLATION": "0",  # pip reads these two backwards
        "PIP_NO_COMPILE": "0",
        "PIP_DISABLE_PIP_VERSION_CHECK": "1",
        "STATE_DIRECTORY": str(tmp_path_factory.mktemp("state")),
    }


@pytest.fixture(scope="module")
def installed(tmp_path_factory, variables) -> dict[str, str]:
    """The same in a virtual environment, into which the user has installed the clone."""
    home = tmp_path_factory.mktemp("installed")
    venv.create(home / "venv", with_pip=False, symlinks=True)
    pip = home / "venv/bin/pip"
    pip.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m pip --python "{home}/venv/bin/python" "$@"\n')
    pip.chmod(0o755)
    active = variables | {"PATH": f"{home}/venv/bin{os.pathsep}{variables['PATH']}"}
    with contextlib.closing(Namespace()) as place:
        Terminals(place, clone(home / "clone"), active).type(INSTALL.command)
    assert (home / "venv/bin/balsadb").exists()
    return active


@pytest.fixture
def machine(variables) -> Iterator[Callable[[Path, dict[str, str]], Terminals]]:
    """Open terminals on a machine where nothing runs."""
    with contextlib.closing(Namespace()) as place, contextlib.ExitStack() as stack:
        yield lambda *how: stack.enter_context(contextlib.closing(Terminals(place, *how)))


def test_make_run_sets_up_a_fresh_clone_whose_three_nodes_outlive_their_leader(tmp_path, machine, variables):
    require("make")
    user = machine(clone(tmp_path / "clone"), variables | {"TMPDIR": str(tmp_path)})
    demo = user.start(RUN.command)
    introduction = user.wait_for(demo, " leads\n")
    assert DASHBOARD in introduction
    assert "<title>BalsaDB" in user.fetch(DASHBOARD)
    assert user.fetch(*(f"http://127.0.0.1:{port}/readyz" for port in (9001, 9002, 9003))) == "ready\n" * 3

    (tmp_path / "count.py").write_text("\n".join(COUNTER.lines))
    counter = user.start(f".venv/bin/python -u {tmp_path / 'count.py'}")
    user.wait_for(counter, "1\n2\n")
    user.type(re.search(r"kill -9 \d+", introduction)[0])
    before = user.wait_for(counter, "\n").split()
    counted = user.wait_for(counter, f"\n{len(before) + 3}\n").split()
    assert counted == [str(number) for number in range(1, len(counted) + 1)]
    user.interrupt(demo)
    user.wait_for(demo, "stopping")


def test_make_test_would_set_up_a_fresh_clone_and_run_the_tests(tmp_path):
    require("make")
    asked = [*shlex.split(TEST.command, comments=True), "--dry-run"]
    alone = {**os.environ, "MAKEFLAGS": ""}  # without the variables of the make that runs this test
    done = subprocess.run(
        asked, cwd=clone(tmp_path / "clone"), env=alone, capture_output=True, text=True, check=True
    )
    assert re.search(r"-m venv .*pip install .*pytest", done.stdout, re.DOTALL), done.stdout


def test_three_lines_lead_to_the_first_get_and_two_more_to_a_cluster(tmp_path, machine, installed):
    user = machine(tmp_path, installed)
    first = user.start(SERVE.command)
    user.wait_for(first, "event=started")
    assert user.type(FIRST_GET.command).splitlines() == FIRST_GET.shown

    for joining in [user.start(step.command) for step in (JOIN_TWO, JOIN_THREE)]:
        user.wait_for(joining, "voters=1,2,3 cluster_id")

    assert user.interrupt(first) == 0
    assert user.type("balsadb get greeting") == "hello\n"


def test_three_machines_serve_a_client_that_logs_in_and_can_be_backed_up_and_watched(tmp_path, installed):
    require("openssl")
    network = Network(["db1", "db2", "db3", "client"], tmp_path, like_debian=True)
    with network, contextlib.ExitStack() as stack:
        terminals = {}
        for name, place in network.machines.items():
            (tmp_path / name / "lib").mkdir(parents=True)
            place.run(f"mount --bind {shlex.quote(str(tmp_path / name / 'lib'))} /var/lib")
            terminals[name] = Terminals(place, tmp_path / name, installed)
            stack.callback(terminals[name].close)
        client = terminals.pop("client")
        client.type(SECRETS.command)

        nodes = []
        for name, server in terminals.items():
            client.type(f"cp -p peer-secret password ../{name}")
            line = NODE.command.replace("--name db1", f"--name {name}")
            nodes.append((server, server.start(line)))
        for server, node in nodes:
            server.wait_for(node, "voters=1,2,3 cluster_id")

        def as_shown(command: str) -> list[str]:
            return client.type(f"{EXPORT.command}; {command}").splitlines()

        put, backup, of_redis = CLIENTS
        assert as_shown(put.command) == put.shown
        as_shown(backup.command)
        as_shown(backup.command.replace("backup", "backup --verify"))
        assert "<title>BalsaDB" in client.fetch("http://db1:9001/")
        assert "balsadb_" in client.fetch(*(f"http://db{number}:9001/metrics" for number in (1, 2, 3)))
        assert len([line for line in as_shown("balsadb status") if re.search(r"db\d:7001", line)]) == len(
            nodes
        )
        with pytest.raises(AssertionError, match="NOAUTH"):
            client.type("balsadb backup other.balsa --from db1:9001")
        require("redis-cli")
        assert as_shown(of_redis.command) == of_redis.shown
