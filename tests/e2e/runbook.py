"""Runs the commands of a guide for operators.

The machines of the page have their names, addresses and ports, each in a network of its own. Their files are
in directories here, and instead of `systemctl` this module starts and stops the servers.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from balsadb.testing import EXIT_WITH_STDIN
from e2e.network import Namespace, Network
from operations_page import GUIDES, Step, settings

TEXT = "\n".join(GUIDES.values())
DESK = "desk"
"""Where commands are typed that name no machine."""
WORD = re.compile(r"--confirm (\S+)")
COMMAND_SECONDS = 180
BENCH_SECONDS = "0.3"
CLEAN = {name: value for name, value in os.environ.items() if not name.startswith("BALSADB_")}
"""The environment of a service; what an operator exports is not in it."""
PROGRAMS = {
    "balsadb": f'exec "{sys.executable}" -P -m balsadb "$@"',
    "scp": 'exec cp "$@"',
    "pip": "# the servers run this checkout",
    "chown": "# to a user that is not here",
}


class Machine:
    """One of the machines of the page."""

    def __init__(self, directory: Path, place: Namespace) -> None:
        self.directory, self.place = directory, place
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def log(self) -> str:
        return (self.directory / "log").read_text()

    def start(self) -> None:
        assert self.process is None, "it runs"
        command = [sys.executable, "-P", "-m", "balsadb", "serve", "--config"]
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(
                self.place.inside(*command, str(self.directory / "balsadb.toml")),
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                env=CLEAN | {EXIT_WITH_STDIN: "1"},
            )

    def stop(self, number: signal.Signals) -> None:
        assert self.process is not None, "it does not run"
        self.process.send_signal(number)
        self.process.communicate(timeout=30)
        expected = 0 if number is signal.SIGTERM else -number
        assert self.process.returncode == expected, self.log
        self.process = None


def _is_in(line: str, output: str) -> bool:
    return line in output


class Operator:
    """Does what the page says."""

    def __init__(self, directory: Path, network: Network, shows: Callable[[str, str], bool] = _is_in) -> None:
        """`shows` tells whether a line of the page is in a command's output."""
        self._shows = shows
        self._directory = directory
        self._machines = {name: Machine(directory / name, place) for name, place in network.machines.items()}
        for machine in self._machines.values():
            machine.directory.mkdir()
        (directory / "mnt").mkdir()
        self._environment = self._make_environment()
        self._word = ""
        for name, machine in self._machines.items():
            if name != DESK:
                (machine.directory / "balsadb.toml").write_text(self.resolve(self._settings(name), name))

    def _make_environment(self) -> dict[str, str]:
        programs = self._directory / "bin"
        programs.mkdir()
        for name, script in PROGRAMS.items():
            (programs / name).write_text(f"#!/bin/sh\n{script}\n")
            (programs / name).chmod(0o755)
        path = f"{programs}{os.pathsep}{CLEAN['PATH']}"
        return CLEAN | {"PATH": path, "HOME": str(self._directory / DESK)}

    @staticmethod
    def _settings(name: str) -> str:
        """Return a machine's settings: those of the page, or those of db1 with its own name."""
        text = settings(TEXT).get(name) or settings(TEXT)["db1"].replace('name = "db1"', f'name = "{name}"')
        return text.replace("db1,db2,db3", "db1,db2,db3,db4") if name == "db4" else text

    def resolve(self, text: str, machine: str) -> str:
        """Put what is here in the place of the page's paths, times and words."""
        text = re.sub(r"\b(db\d):/etc/balsadb", rf"{self._directory}/\g<1>", text)
        text = re.sub(r"\b(db\d):/var/lib/balsadb", rf"{self._directory}/\g<1>/data", text)
        text = text.replace("--seconds 60", f"--seconds {BENCH_SECONDS}")
        text = text.replace("/opt/balsadb/bin/", "")
        text = text.replace("/mnt/", f"{self._directory}/mnt/")
        if machine:
            here = str(self._machines[machine].directory)
            text = text.replace("/var/lib/balsadb", f"{here}/data").replace("/etc/balsadb", here)
        assert "/var/lib" not in text, f"on which machine? {text}"
        assert "/etc/" not in text, f"on which machine? {text}"
        return WORD.sub(f"--confirm {self._word}", text)

    def do(self, step: Step) -> None:
        """Do a step of any kind."""
        if assigned := re.fullmatch(r"export (\w+)=(\S+)", step.command):
            value = self.resolve(assigned[2], step.machine)
            self._environment[assigned[1]] = value.replace("~", self._environment["HOME"])
        elif unit := re.fullmatch(r"systemctl (\w+) balsadb", step.command):
            self._systemctl(unit[1], self._machines[step.machine])
        else:
            self.run(step)

    def _systemctl(self, action: str, machine: Machine) -> None:
        if action in ("stop", "restart") and machine.process is not None:
            machine.stop(signal.SIGTERM)
        if action == "kill":
            machine.stop(signal.SIGKILL)
        if action in ("start", "restart"):
            machine.start()

    def run(self, step: Step) -> str:
        """Run a command in a shell, check its status and its output, and return that."""
        command = self.resolve(step.command, step.machine)
        machine = self._machines[step.machine or DESK]
        # `timeout` ends the shell's children too.
        done = subprocess.run(
            machine.place.inside("timeout", str(COMMAND_SECONDS), "bash", "-c", f"cd && {command}"),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=self._environment,
        )
        said = f"line {step.line}: {step.command}\n{done.stdout}"
        print(time.strftime("%X"), said)
        assert done.returncode in step.statuses, f"status {done.returncode} of {said}"
        for line in step.shown:
            assert self._shows(self.resolve(line, step.machine), done.stdout), (
                f"{line!r} is not in the output of {said}"
            )
        if word := WORD.search(done.stdout):
            self._word = word[1]
        return done.stdout

    def close(self) -> None:
        for machine in self._machines.values():
            if machine.process is not None:
                machine.stop(signal.SIGKILL)
