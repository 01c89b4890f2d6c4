"""Every line of docs/django.md, on three machines that have networks of their own and Debian's /etc/hosts."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

import pytest

from e2e.network import Network
from installed import require, require_package
from operations_page import Block, read, steps

pytestmark = [pytest.mark.slow, pytest.mark.extra]

TEXT = (Path(__file__).parents[2] / "docs" / "django.md").read_text()
PROGRAMS = {
    "balsadb": f'exec "{sys.executable}" -P -m balsadb "$@"',
    "celery": f'exec "{sys.executable}" -m celery "$@"',
    "python": f'exec "{sys.executable}" "$@"',
    "pytest": f'exec "{sys.executable}" -m pytest "$@"',
    "scp": 'exec cp "$1" "$2" "../${3%%:*}/${3#*:}"',
}


def end(process):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@pytest.mark.timeout(600)
def test_the_page_leads_from_nothing_to_a_project_that_survives_a_machine(tmp_path):
    require("curl")
    require_package("celery")
    require("openssl")
    require_package("django")
    require_package("environ")
    for name in "bin", "desk", "db1", "db2", "db3":
        (tmp_path / name).mkdir()
    for name, script in PROGRAMS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    for block in read(TEXT):
        if isinstance(block, Block) and block.language == "python":
            (tmp_path / "desk" / block.lines[0].removeprefix("# ")).write_text("\n".join(block.lines))
    clean = {name: value for name, value in os.environ.items() if not name.startswith("BALSADB_")}
    clean |= {"PATH": f"{tmp_path / 'bin'}:{clean['PATH']}", "no_proxy": "*"}
    exports, jobs = [], defaultdict(list)
    network = Network(["desk", "db1", "db2", "db3"], tmp_path, like_debian=True)
    with network, contextlib.ExitStack() as stack:
        for step in steps(TEXT):
            name = step.machine or "desk"
            if step.command.startswith("export "):
                exports.append(step.command)
                continue
            if step.command.startswith("kill "):
                for number in re.findall(r"%(\d)", step.command):
                    end(jobs[name][int(number) - 1])
                continue
            before = [f"cd '{tmp_path / name}'", *(() if step.machine else exports)]
            line = " && ".join([*before, step.command.removesuffix("&")])
            output = tmp_path / f"line-{step.line}.log"
            with output.open("w") as log:
                process = subprocess.Popen(
                    network.machines[name].inside("bash", "-c", line),
                    env=clean,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            stack.callback(end, process)
            if step.command.endswith("&"):
                jobs[name].append(process)
                continue
            assert process.wait(180) == 0, f"{step.command}\n{output.read_text()}"
            assert not step.shown or output.read_text().splitlines() == step.shown, step.command
