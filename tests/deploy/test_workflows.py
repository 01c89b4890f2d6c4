"""The GitHub workflows. They can't run here: actionlint reads them, and the check of a tag is run."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from balsadb.version import __version__
from installed import require

ROOT = Path(__file__).parents[2]
FILES = sorted((ROOT / ".github/workflows").glob("*.yml"))
WORKFLOWS = {file.stem: yaml.safe_load(file.read_text()) for file in FILES}
WORKFLOW = WORKFLOWS["release"]
JOBS = WORKFLOW["jobs"]


def test_actionlint_finds_nothing():
    done = subprocess.run([require("actionlint"), *FILES], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_nightly_targets_are_in_the_makefile():
    targets = [
        one["make"].split()[0]
        for one in WORKFLOWS["nightly"]["jobs"]["make"]["strategy"]["matrix"]["include"]
    ]
    makefile = (ROOT / "Makefile").read_text() + (ROOT / ".ci/stages.mk").read_text()
    assert [target for target in targets if f"\n{target}:" not in makefile] == []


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
