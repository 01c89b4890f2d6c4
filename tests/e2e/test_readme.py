"""What the README shows, typed as it stands there by a user with nothing installed, in a network of its own.

So the ports are those of the README, whatever else runs here. `pip install balsadb` gets the wheel of this
checkout, and the packages that it needs are those of this test: the network has no part in the time.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import sysconfig
import time
import venv
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.network import Namespace
from installed import lacks, require
from operations_page import Block, read, steps

ROOT = Path(__file__).parents[2]
TEXT = (ROOT / "README.md").read_text()
INSTALL, SERVE, FIRST_GET, *STEPS = steps(TEXT)
PROGRAMS = [block for block in read(TEXT) if isinstance(block, Block) and block.language == "python"]
WORDS_MAX = 700
FIRST_GET_SECONDS_MAX = 30
ENDS = signal.SIGINT
"""As Ctrl-C in a terminal."""


class Newcomer:
    """A user with a fresh environment, home and directory, who types lines of the README."""

    def __init__(self, home: Path, wheels: Path, place: Namespace) -> None:
        self.home, self._place = home, place
        self._servers: list[subprocess.Popen[bytes]] = []
        venv.create(home / "venv", with_pip=False, symlinks=True)
        pip = home / "venv/bin/pip"
        pip.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m pip --python "{home}/venv/bin/python" "$@"\n')
        pip.chmod(0o755)
        self._variables = {
            k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "BALSADB_"))
        } | {
            "PATH": f"{home}/venv/bin{os.pathsep}{os.environ['PATH']}",
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": str(wheels),
            "PIP_NO_DEPS": "1",
            "STATE_DIRECTORY": str(home / "state"),
        }

    def type(self, line: str) -> str:
        """Type a line and return what it prints."""
        done = subprocess.run(
            self._inside(line),
            env=self._variables,
            capture_output=True,
            text=True,
            timeout=100,
        )
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    def _inside(self, line: str) -> list[str]:
        # A process that enters the place starts at the root of its file system.
        return self._place.inside("bash", "-c", f"cd '{self.home}' && {line}")

    def has_the_needed_packages(self) -> None:
        """Let the environment find what the wheel depends on."""
        (site,) = (self.home / "venv/lib").glob("python3*/site-packages")
        # Behind the environment's own packages, and without the .pth files there: so not this checkout.
        (site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")

    def start(self, line: str) -> subprocess.Popen[bytes]:
        """Type a line into a terminal of its own, and leave it running once it has said something."""
        with open(self.home / f"terminal-{len(self._servers)}", "w+b") as terminal:
            server = subprocess.Popen(self._inside(f"exec {line}"), env=self._variables, stderr=terminal)
            self._servers.append(server)
            while not os.fstat(terminal.fileno()).st_size:
                assert server.poll() is None
                time.sleep(0.02)
        return server

    def leave(self) -> None:
        for server in self._servers:
            server.send_signal(ENDS)
        for server in self._servers:
            server.wait(30)


@pytest.fixture(scope="module")
def newcomer(tmp_path_factory) -> Iterator[Newcomer]:
    require("ip")
    if os.geteuid() != 0:
        lacks("only root can make a network")
    wheels = tmp_path_factory.mktemp("wheels")
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(wheels)]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    place = Namespace()
    newcomer = Newcomer(tmp_path_factory.mktemp("newcomer"), wheels, place)
    yield newcomer
    newcomer.leave()
    place.close()


def test_the_readme_is_short():
    assert len(TEXT.split()) < WORDS_MAX


@pytest.mark.alone
def test_three_typed_lines_lead_from_nothing_to_the_first_get_and_two_more_to_a_cluster(newcomer):
    began = time.monotonic()
    newcomer.type(INSTALL.command)
    newcomer.has_the_needed_packages()
    first = newcomer.start(SERVE.command)
    assert newcomer.type(FIRST_GET.command).splitlines() == FIRST_GET.shown
    seconds = time.monotonic() - began
    print(f"from nothing to the first GET: {seconds:.1f} s")
    assert seconds < FIRST_GET_SECONDS_MAX

    for number, step in enumerate(STEPS, 2):
        assert step.command.startswith("balsadb serve --join ")
        newcomer.start(step.command)
        deadline = time.monotonic() + 30
        while len(re.findall("leader|voter", newcomer.type("balsadb member list"))) < number:
            assert time.monotonic() < deadline, f"{step.command}: the node does not become a voter"
            time.sleep(0.2)

    for program in PROGRAMS:
        said = newcomer.type(f"python - <<'END'\n{chr(10).join(program.lines)}\nEND")
        for wanted in re.findall(r"print\(.*  # (.*)", "\n".join(program.lines)):
            assert said.strip() == wanted

    first.send_signal(ENDS)
    assert first.wait(30) == 0
    assert newcomer.type("balsadb get greeting") == "hello world\n"
