"""`.ci/python.py` finds a Python for the server when it runs on another version."""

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


def uv(path: Path, body: str) -> None:
    program(path / "uv", f'test "$1" = --version && exit\n{body}')


def choose(path: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    program(path / "python3", "echo 3.15 /too/new")
    environment = {"PATH": str(path), "HOME": str(path), **variables}
    return subprocess.run([sys.executable, "-c", AS_3_15], env=environment, capture_output=True, text=True)


def test_it_knows_the_versions_that_the_package_allows():
    allowed = SpecifierSet(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"])
    assert [runpy.run_path(str(SCRIPT))["VERSION"]] == list(allowed.filter(f"3.{n}" for n in range(30)))


@pytest.mark.slow
def test_a_supported_one_that_starts_is_taken_from_the_path(tmp_path):
    program(tmp_path / "python3.14", "exit 127")  # as pyenv's shim of an inactive version
    program(tmp_path / "python", "echo 3.14 /with a space/python")
    uv(tmp_path, "exit 1")
    assert choose(tmp_path).stdout == "/with a space/python\n"


@pytest.mark.slow
def test_without_one_uv_is_asked(tmp_path):
    uv(tmp_path, 'case "$*" in "run "*"--python 3.14 "*) echo 3.14 /fetched;; *) exit 2;; esac')
    assert choose(tmp_path).stdout == "/fetched\n"


@pytest.mark.slow
def test_a_failed_download_says_what_to_do(tmp_path):
    uv(tmp_path, "exit 2")
    done = choose(tmp_path)
    assert (done.returncode, done.stdout) == (1, "")
    assert "Install Python 3.14" in done.stderr


@pytest.mark.slow
def test_an_inactive_version_of_pyenv_saves_the_download(tmp_path):
    programs = tmp_path / ".pyenv/versions/3.14.1/bin"
    programs.mkdir(parents=True)
    program(programs / "python3", "echo 3.14 /of/pyenv")
    uv(tmp_path, "exit 1")
    assert choose(tmp_path).stdout == "/of/pyenv\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "seen"),
    [
        ({}, "only-managed"),
        ({"UV_PYTHON_PREFERENCE": "system"}, "system"),
        ({"UV_NO_MANAGED_PYTHON": "1"}, ""),
    ],
)
def test_uv_gets_one_preference_and_the_users_wins(tmp_path, variables, seen):
    uv(tmp_path, 'case "$*" in *managed-python*) exit 2;; esac; echo 3.14 "/$UV_PYTHON_PREFERENCE"')
    assert choose(tmp_path, **variables).stdout == f"/{seen}\n"


@pytest.mark.slow
def test_a_uv_that_does_not_start_is_replaced(tmp_path, monkeypatch):
    program(tmp_path / "uv", "exit 127")  # as pyenv's shim, if only an inactive version has uv
    own = tmp_path / ".venv-uv/bin"
    own.mkdir(parents=True)
    program(own / "python", "exit 0")
    uv(own, "echo 3.14 /fetched")
    fetch = runpy.run_path(str(SCRIPT))["fetch"]
    monkeypatch.setitem(fetch.__globals__, "ROOT", tmp_path)
    monkeypatch.setattr(sys, "executable", str(own / "python"))
    monkeypatch.setenv("PATH", str(tmp_path))
    assert fetch() == "/fetched"
