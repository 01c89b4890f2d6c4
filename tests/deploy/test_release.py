"""The release workflow. It can't run here: actionlint reads it, and its check of the tag is run."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from balsadb.version import __version__
from installed import require

ROOT = Path(__file__).parents[2]
FILE = ROOT / ".github/workflows/release.yml"
WORKFLOW = yaml.safe_load(FILE.read_text())
JOBS = WORKFLOW["jobs"]


def test_actionlint_finds_nothing():
    done = subprocess.run([require("actionlint"), FILE], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_only_jobs_without_a_checkout_may_publish_and_only_after_all_others():
    assert WORKFLOW["permissions"] == {"contents": "read"}
    publishing = {name: job for name, job in JOBS.items() if "permissions" in job}
    assert [job["permissions"] for job in publishing.values()] == [
        {"id-token": "write"},
        {"packages": "write"},
    ]
    others = set(JOBS) - set(publishing) - {"version"}
    assert all(JOBS[name]["needs"] == "version" for name in others)
    for job in publishing.values():
        assert set(job["needs"]) == others
        assert not any("checkout" in step.get("uses", "") for step in job["steps"])


@pytest.mark.parametrize(("tag", "status"), [(f"v{__version__}", 0), ("v0.0.1", 1)])
def test_the_tag_must_be_the_version(tag, status):
    line = [
        require("bash"),
        "-ec",
        JOBS["version"]["steps"][-1]["run"],
    ]
    done = subprocess.run(line, cwd=ROOT, env=os.environ | {"GITHUB_REF_NAME": tag}, capture_output=True)
    assert done.returncode == status, done.stderr
