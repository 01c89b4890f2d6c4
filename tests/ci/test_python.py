"""`.ci/python.py` finds a Python for the server when it runs on one that is too new."""

from __future__ import annotations

import runpy
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

ROOT = Path(__file__).parents[2]
SCRIPT = ROOT / ".ci/python.py"
AS_3_15 = (
    f"import runpy, sys; sys.version_info = (3, 15); runpy.run_path({str(SCRIPT)!r}, run_name='__main__')"
)


def program(path: Path, body: str) -> None:
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


def choose(path: Path) -> subprocess.CompletedProcess[str]:
    program(path / "python3", "echo 3.15 /too/new")
    return subprocess.run(
        [sys.executable, "-c", AS_3_15], env={"PATH": str(path)}, capture_output=True, text=True
    )


def test_it_knows_the_versions_that_the_package_allows():
    allowed = SpecifierSet(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"])
    assert runpy.run_path(str(SCRIPT))["SUPPORTED"] == tuple(allowed.filter(f"3.{n}" for n in range(30)))


@pytest.mark.slow
def test_the_newest_supported_one_that_starts_is_taken_from_the_path(tmp_path):
    program(tmp_path / "python3.11", "echo 3.11 /older")
    program(tmp_path / "python3.12", "echo 3.12 /with a space/python")
    program(tmp_path / "python3.13", "exit 127")  # as pyenv's shim of an inactive version
    program(tmp_path / "uv", "exit 1")
    assert choose(tmp_path).stdout == "/with a space/python\n"


@pytest.mark.slow
def test_without_one_uv_is_asked(tmp_path):
    program(tmp_path / "uv", 'case "$*" in "run "*"--python 3.13 "*) echo 3.13 /fetched;; *) exit 2;; esac')
    assert choose(tmp_path).stdout == "/fetched\n"


@pytest.mark.slow
def test_a_failed_download_says_what_to_do(tmp_path):
    program(tmp_path / "uv", "exit 2")
    done = choose(tmp_path)
    assert (done.returncode, done.stdout) == (1, "")
    assert "Install Python 3.11 to 3.14" in done.stderr
