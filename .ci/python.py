"""Print the path of a Python that the server supports.

    python3 .ci/python.py          this one, or the newest on the PATH or in pyenv, or one that uv fetches
    python3 .ci/python.py --all    all of this machine, the oldest first, by their full versions
    python3 .ci/python.py --newest one of the newest supported version, which uv fetches if need be

It runs on unsupported versions too, from 3.8 on.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

SUPPORTED = ("3.11", "3.12", "3.13", "3.14")
"""As `requires-python` in pyproject.toml."""
FETCHED = "3.13"
UV_PREFERENCES = ("UV_PYTHON_PREFERENCE", "UV_MANAGED_PYTHON", "UV_NO_MANAGED_PYTHON")
"""uv refuses to start with more than one of these, or with one and the option of another."""
ROOT = Path(__file__).resolve().parents[1]
# Debian ships ensurepip, which `venv` needs, in a package of its own.
PROBE = "import ensurepip, sys; print('%d.%d.%d' % sys.version_info[:3], sys.executable)"


def probe(*command: str) -> dict[tuple[int, ...], str]:
    """Return {version: path} if a command starts a supported Python that can create environments."""
    try:
        output = subprocess.run([*command, "-c", PROBE], capture_output=True, text=True).stdout
    except OSError:
        return {}
    version, _, path = output.strip().partition(" ")
    numbers = version.split(".")
    return {tuple(map(int, numbers)): path} if ".".join(numbers[:2]) in SUPPORTED else {}


def on_path() -> list[str]:
    """Return every program on the PATH that is named like a Python, in the order of the PATH."""
    names = ["python3", *(f"python{version}" for version in SUPPORTED), "python"]
    paths = [Path(folder, name) for folder in os.get_exec_path() for name in names]
    return [str(path) for path in paths if os.access(path, os.X_OK)]


def of_pyenv() -> list[str]:
    """Return the Pythons that pyenv has installed. Its shims on the PATH start only the active ones."""
    root = Path(os.environ.get("PYENV_ROOT") or os.path.expanduser("~/.pyenv"))
    return [str(path) for path in sorted(root.glob("versions/*/bin/python3"))]


def supported(programs: list[str]) -> list[str]:
    """Return the first of the programs for each supported release, such as 3.11.2, the oldest first."""
    found: dict[tuple[int, ...], str] = {}
    for program in programs:
        found = {**probe(program), **found}
    return [found[version] for version in sorted(found)]


def newest() -> str:
    """Return a Python of the newest supported version."""
    found = supported([sys.executable, *on_path(), *of_pyenv()])[-1:]
    versions = ["{}.{}".format(*version) for path in found for version in probe(path)]
    return found[0] if versions == [SUPPORTED[-1]] else fetch(SUPPORTED[-1], f"Python {SUPPORTED[-1]}")


def fetch(version: str = FETCHED, wanted: str = f"Python {SUPPORTED[0]} to {SUPPORTED[-1]}") -> str:
    """Have uv download a Python. If the PATH has no uv that starts, it is installed into .venv-uv."""
    print(f"BalsaDB needs {wanted}, and the PATH has none: fetching {version} with uv", file=sys.stderr)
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
        run = [uv, "run", "--no-project", "--python", version, "python", "-c", PROBE]
        return subprocess.check_output(run, env=environment, text=True).strip().partition(" ")[2]
    except subprocess.CalledProcessError:
        sys.exit(f"That failed. Install {wanted}, and put it on the PATH or run `make PYTHON=/its/path`.")


def main() -> None:
    if sys.argv[1:] == ["--all"]:
        print(*supported([sys.executable, *on_path(), *of_pyenv()]), sep="\n")
    elif sys.argv[1:] == ["--newest"]:
        print(newest())
    elif "{}.{}".format(*sys.version_info) in SUPPORTED:
        print(sys.executable)
    else:
        found = supported(on_path()) or supported(of_pyenv())
        print(found[-1] if found else fetch())


if __name__ == "__main__":
    main()
