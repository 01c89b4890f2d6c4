"""Print the path of a Python as in .python-version: this one, one on the PATH or in pyenv, or a new one.

It runs on other versions too, from 3.8 on.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
VERSION = (ROOT / ".python-version").read_text().strip()
UV_PREFERENCES = ("UV_PYTHON_PREFERENCE", "UV_MANAGED_PYTHON", "UV_NO_MANAGED_PYTHON")
"""uv refuses to start with more than one of these, or with one and the option of another."""
# Debian ships ensurepip, which `venv` needs, in a package of its own.
PROBE = "import ensurepip, sys; print('%d.%d' % sys.version_info[:2], sys.executable)"


def probe(program: Path) -> str:
    """Return the path of the Python that a program starts, if it has our version and `venv`."""
    try:
        output = subprocess.run([program, "-c", PROBE], capture_output=True, text=True).stdout
    except OSError:
        return ""
    version, _, path = output.strip().partition(" ")
    return path if version == VERSION else ""


def candidates() -> list[Path]:
    """Return the Pythons on the PATH, and those of pyenv, whose shims start only the active ones."""
    names = f"python{VERSION}", "python3", "python"
    pyenv = Path(os.environ.get("PYENV_ROOT") or os.path.expanduser("~/.pyenv"))
    on_path = [Path(folder, name) for folder in os.get_exec_path() for name in names]
    return on_path + sorted(pyenv.glob("versions/*/bin/python3"))


def fetch() -> str:
    """Have uv download the Python. If the PATH has no uv that starts, it is installed into .venv-uv."""
    print(f"BalsaDB needs Python {VERSION}, and the PATH has none: fetching it with uv", file=sys.stderr)
    uv = shutil.which("uv")
    try:
        if uv is None or subprocess.run([uv, "--version"], capture_output=True).returncode:
            programs = ROOT / ".venv-uv/bin"
            subprocess.run([sys.executable, "-m", "venv", programs.parent], stdout=sys.stderr, check=True)
            install = ["install", "--quiet", "--disable-pip-version-check", "uv"]
            subprocess.run([programs / "python", "-m", "pip", *install], stdout=sys.stderr, check=True)
            uv = str(programs / "uv")
        environment = dict(os.environ)
        if not any(name in environment for name in UV_PREFERENCES):
            environment["UV_PYTHON_PREFERENCE"] = "only-managed"
        run = [uv, "run", "--no-project", "--python", VERSION, "python", "-c", PROBE]
        return subprocess.check_output(run, env=environment, text=True).strip().partition(" ")[2]
    except subprocess.CalledProcessError:
        sys.exit(
            f"That failed. Install Python {VERSION}, and put it on the PATH or run `make PYTHON=/its/path`."
        )


def main() -> None:
    is_this = "{}.{}".format(*sys.version_info) == VERSION
    print(sys.executable if is_this else next(filter(None, map(probe, candidates())), "") or fetch())


if __name__ == "__main__":
    main()
