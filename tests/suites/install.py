"""Download a suite, and give it an environment of its own."""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from installed import unpack
from suites.catalogue import Suite

INSIDE = Path(__file__).parent / "inside"
PYTEST = ("pytest==9.1.*", "pytest-timeout")


def install(suite: Suite, folder: Path) -> None:
    """Make `source` and `venv` in a folder. What it held for another description of the suite is removed."""
    done = folder / "installed"
    if done.exists() and done.read_text() == repr(suite):
        return
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    release = f"{suite.package}=={suite.version}"
    _run("pip", "download", "--quiet", "--no-deps", "--no-binary", suite.package, "--dest", folder, release)
    (archive,) = folder.glob("*.tar.gz")
    unpack(archive, folder)
    (folder / archive.name.removesuffix(".tar.gz")).rename(folder / "source")
    if suite.conftest:
        with open(folder / "source/tests/conftest.py", "a") as file:
            file.write(suite.conftest)
    venv = folder / "venv"
    _run("uv", "venv", "--quiet", "--python", sys.executable, venv)
    _run("uv", "pip", "install", "--quiet", "--python", venv, release, *PYTEST, *suite.needs.split())
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(venv)}))
    (packages / "suite.pth").write_text(f"{INSIDE}\nimport suite_network\n")
    done.write_text(repr(suite))


def _run(module: str, *arguments: str | Path) -> None:
    subprocess.run([sys.executable, "-m", module, *arguments], check=True)
