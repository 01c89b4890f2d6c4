"""Runs the last release's own tests, and the examples of its manual, against this version.

    make test-last-release
    PYTHONPATH=tests python -m compatibility.last_release tests/proxy    only some, by their paths there

may_differ.toml lists the tests that are expected to fail, each with its reason.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from compatibility.releases import LAST, RELEASES, ROOT, sources

HERE = Path(__file__).parent
OF_THE_INTERFACE = ("client", "proxy", "redis_py", "lua", "kv/commands", "kv/documents", "kv/search")
OF_THE_PROXYS_PARTS = "abandoned_pops closing departures forks late_replies outages resends restore workers"
INTERNAL = (
    "client/core",
    "client/protocol",
    "client/test_ending.py",
    "kv/commands/test_newer_commands.py",
    "proxy/comparison/test_faults.py",
    "redis_py/test_direct_path.py",
    *(f"proxy/test_{name}.py" for name in OF_THE_PROXYS_PARTS.split()),
)
"""These import, drive or patch classes that no program can use."""
FAKE_NODES = ("client/scripted_server.py", "client/model_database.py")
"""Ours replace the release's, which act as nodes from before it."""
OF_THE_MANUAL = ("readme", "tutorial", "examples", "django_page")
WORKERS = min((os.cpu_count() or 1) + 1, 8)


def renamed_modules() -> dict[str, str]:
    """Return today's name of each module that has moved since the last release, as git sees it."""
    changes = [
        "git",
        "diff",
        "--name-status",
        "--diff-filter=R",
        "--relative=src",
        RELEASES[LAST],
        "src/*.py",
    ]
    lines = subprocess.check_output(changes, cwd=ROOT, text=True)
    names = re.sub(r"(/__init__)?\.py\b", "", lines).replace("/", ".")
    return dict(line.split("\t")[1:] for line in names.splitlines())


def unpack_beside_our_sources(target: Path) -> None:
    """Make a checkout of the last release whose `src` is ours."""
    shutil.rmtree(sources(LAST, target, "."))
    (target / "src").symlink_to(ROOT / "src")
    shutil.copy(HERE / "plugin.py", target / "tests/last_release_plugin.py")
    shutil.copy(HERE / "may_differ.toml", target / "tests")
    (target / "tests/renamed.json").write_text(json.dumps(renamed_modules()))
    for name in FAKE_NODES:
        shutil.copy(ROOT / "tests" / name, target / "tests" / name)


def run(checkout: Path, *arguments: str) -> int:
    options = ["-q", "-rfE", "-n", str(WORKERS), "--hypothesis-profile=quick", "-p", "last_release_plugin"]
    options += [f"--ignore=tests/{path}" for path in INTERNAL]
    options += [f"--rootdir={checkout}", f"--failed-logs={ROOT / 'build/failed-tests'}"]
    # Some of its tests unpack releases before it.
    history = subprocess.check_output(["git", "rev-parse", "--absolute-git-dir"], cwd=ROOT, text=True).strip()
    environment = os.environ | {"PYTHONPATH": str(checkout / "tests"), "GIT_DIR": history}
    return subprocess.call(
        [sys.executable, "-m", "pytest", *options, *arguments], cwd=checkout, env=environment
    )


def main(paths: list[str]) -> int:
    with tempfile.TemporaryDirectory() as directory:
        checkout = Path(directory)
        unpack_beside_our_sources(checkout)
        if paths:
            return run(checkout, "-m", "not alone", *paths)
        tests = run(checkout, "-m", "not long and not alone", *(f"tests/{one}" for one in OF_THE_INTERFACE))
        examples = run(checkout, *(f"tests/e2e/test_{name}.py" for name in OF_THE_MANUAL))
        return tests or examples


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
