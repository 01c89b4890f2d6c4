"""A program that was written against the first release runs unchanged."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.testing import LocalCluster
from certificates import certificates, client_tls, server_settings

__all__ = ["certificates"]

PROGRAM = Path(__file__).with_name("program_of_0_1_0.py")


@pytest.mark.slow
def test_a_program_of_the_first_release_runs(certificates):
    settings = {name.replace("_", "-"): value for name, value in server_settings(certificates).items()}
    with LocalCluster(1, settings=settings, tls=client_tls(certificates)) as secured:
        command = [sys.executable, "-P", str(PROGRAM), secured.servers[0]]
        done = subprocess.run(command, cwd=certificates, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "b'hello world'\n"), done.stderr
