"""`.ci/run_stages.py`, on a repository with a small Makefile."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from installed import require
from kit.waiting import wait_until

STAGES = Path(__file__).parents[2] / ".ci/run_stages.py"
MAKEFILE = """
first last:
\t@echo $@$(WORD) >> build/ran
middle:
\t@echo $@ >> build/ran; echo its complaint; test -e build/mended
endless:
\t@echo $@ >> build/ran; test -e build/mended || sleep 100
stubborn:
\t@trap 'echo signal >> build/ran' INT; echo $@ >> build/ran; until test -e build/mended; do sleep 0.1; done
sleeper:
\t@echo $$$$ >> build/ran; exec sleep 100
"""
pytestmark = pytest.mark.slow


class Project:
    def __init__(self, root: Path) -> None:
        self.root = root
        require("make")
        (root / "Makefile").write_text(MAKEFILE)
        (root / ".gitignore").write_text("build/\n")
        self.git("init")
        self.git("add", ".")
        self.commit()

    def git(self, *words: str) -> None:
        who = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
        subprocess.run([require("git"), *who, *words], cwd=self.root, check=True, capture_output=True)

    def commit(self) -> None:
        self.git("commit", "--allow-empty", "--message", "a change")

    def start(self, *stages: str) -> subprocess.Popen[str]:
        (self.root / "build").mkdir(exist_ok=True)
        (self.root / "build/ran").write_text("")
        return subprocess.Popen(
            [sys.executable, STAGES, "--resume", "build/all", *stages],
            cwd=self.root,
            env=os.environ | {"MAKEFLAGS": ""},
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler),
        )

    def run(self, *stages: str) -> tuple[int, str]:
        process = self.start(*stages or ("first", "middle", "last WORD=word"))
        output = process.communicate()[0]
        return process.returncode, output

    @property
    def ran(self) -> list[str]:
        return (self.root / "build/ran").read_text().split()

    def mend(self) -> None:
        (self.root / "build/mended").touch()


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


def test_every_stage_runs_after_a_failure_and_the_table_names_its_log(project):
    status, output = project.run()
    assert (status, project.ran) == (1, ["first", "middle", "lastword"])
    assert re.search(r"\ntotal +2 of 3 ", output)
    (log,) = re.findall(r"\nmiddle +FAILED +0:\d\d  (\S+)", output)
    assert "its complaint" in (project.root / log).read_text()
    assert "its complaint" in output


def test_a_run_continues_on_the_same_commit_and_starts_anew_once_it_has_passed(project):
    project.run()
    project.mend()
    status, output = project.run()
    assert (status, project.ran) == (0, ["middle"])
    assert re.search(r"\nfirst +passed .* in an earlier run", output)
    project.run()
    assert len(project.ran) == 3


@pytest.mark.parametrize("change", ["commit", "Makefile", "untracked.py"])
def test_any_change_repeats_the_stages_that_had_passed(project, change):
    project.run()
    if change == "commit":
        project.commit()
    else:
        with open(project.root / change, "a") as file:
            file.write("# more\n")
    project.run()
    assert len(project.ran) == 3


def test_ctrl_c_ends_with_the_table_and_the_run_continues_there(project):
    stages = "first", "endless", "last"
    process = project.start(*stages)
    wait_until(lambda: "endless" in project.ran, 60, "the second stage")
    os.killpg(process.pid, signal.SIGINT)
    assert re.search(r"\nendless +interrupted .*\nlast +not run", process.communicate()[0])
    assert process.returncode == 1
    project.mend()
    assert project.run(*stages)[0] == 0
    assert project.ran == ["endless", "last"]


def test_a_second_ctrl_c_still_ends_with_the_table(project):
    process = project.start("stubborn", "last")
    for count in 1, 2:
        wait_until(lambda count=count: len(project.ran) == count, 60, "the stage to wait for a signal")
        os.killpg(process.pid, signal.SIGINT)
    project.mend()
    assert re.search(r"\nstubborn +interrupted .*\nlast +not run", process.communicate()[0])


def test_sigterm_ends_the_stage_too(project):
    process = project.start("first", "sleeper", "last")
    wait_until(lambda: len(project.ran) == 2, 60, "the second stage")
    process.terminate()
    assert re.search(r"\nsleeper +interrupted .*\nlast +not run", process.communicate()[0])
    with pytest.raises(ProcessLookupError):
        os.kill(int(project.ran[1]), 0)
