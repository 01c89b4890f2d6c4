"""Each release has its records, and this version does not pass for one of them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.kv.apply.acl import Users
from balsadb.kv.commands.table import COMMANDS
from balsadb.version import __version__
from compatibility import releases
from compatibility.releases import LAST, RELEASES, ROOT, sources
from installed import LACKS, require

HERE = Path(__file__).parent


def numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def commands_of(version: str) -> set[bytes]:
    rows = [line.split() for line in (HERE / "commands.txt").read_text().splitlines()[1:]]
    return {name.encode() for first, *names in rows if numbers(first) <= numbers(version) for name in names}


def test_this_version_is_later_than_every_release_and_heads_the_changelog():
    assert numbers(__version__) > max(map(numbers, RELEASES))
    sections = re.findall(r"^## (.*)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert sections[:2] == [__version__, LAST]


@pytest.mark.parametrize("version", RELEASES)
def test_a_release_has_a_fixture_and_a_row_in_the_manual(version):
    assert (HERE / f"v{version}" / "node.tar.xz").exists()
    assert f"| {version} | `{RELEASES[version]}` |" in (ROOT / "docs/compatibility.md").read_text()


def test_our_own_commands_name_the_first_release_that_had_them():
    lists = {version: commands_of(version) for version in RELEASES}
    said = {
        name.decode(): command.since.decode()
        for name, command in COMMANDS.items()
        if command.since.startswith(b"0.") and b"." not in name
    }
    assert "HEARTBEAT" in said
    for name, since in said.items():
        assert since == next((one for one in lists if name.encode() in lists[one]), __version__), name


@pytest.mark.parametrize(("version", "level"), [("0.5.0", 5), ("0.6.0", 6), ("0.7.0", 7)])
def test_a_command_that_a_release_lacks_is_unknown_at_its_level(version, level):
    listed = commands_of(version)
    known = [
        name
        for name, one in COMMANDS.items()
        if not one.is_internal and Users().may(None, [name, b"HELP"], 0, level) is not None
    ]
    assert [name for name in known if name not in listed] == []


def test_a_command_that_level_4_lacks_is_unknown_there():
    """Scripts and ACL rules can tell, so members of two releases would diverge."""
    listed = commands_of("0.4.0")
    added = [name for name, one in COMMANDS.items() if not one.is_internal and name not in listed]
    assert b"MODULE" in added
    assert [name for name in added if Users().may(None, [name, b"HELP"], 0, 4) is not None] == []


@pytest.mark.parametrize(("version", "level"), [("0.4.0", 4), ("0.5.0", 4), ("0.5.0", 5)])
def test_the_step_counts_of_a_release_are_unchanged(version, level, tmp_path):
    file = f"tests/kv/steps/level_{level}.txt"
    sources(version, tmp_path, file)
    assert set((tmp_path / file).read_text().splitlines()) <= set((ROOT / file).read_text().splitlines())


@pytest.mark.extra
@pytest.mark.parametrize(("version", "level"), [("0.6.0", 6), ("0.7.0", 7)])
def test_the_step_counts_of_levels_6_and_7_are_those_of_their_releases(version, level, tmp_path):
    """These releases have no file for their level, so their code measures the counts."""
    meter = "tests/kv/script_steps.py"
    environment = os.environ | {"PYTHONPATH": str(sources(version, tmp_path, meter))}
    pinned = (ROOT / "tests/kv/steps/level_6.txt").read_text()
    words = [sys.executable, "-P", tmp_path / meter, str(level)]
    assert subprocess.check_output(words, input=pinned, env=environment, text=True) == pinned


@pytest.mark.parametrize("is_clone", [True, False])
@pytest.mark.parametrize(
    ("everything", "outcome"), [("", pytest.skip), ("1", pytest.fail)], ids=["skip", "fail"]
)
def test_a_missing_commit_is_reported(is_clone, everything, outcome, tmp_path, monkeypatch):
    git = require("git")
    if is_clone:
        subprocess.run([git, "init", "-q", tmp_path], check=True)
    monkeypatch.setattr(releases, "ROOT", tmp_path)
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    monkeypatch.setenv("BALSADB_TEST_EVERYTHING", everything)
    # Catch both, or a skip in place of the failure would skip this test.
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception)) as caught:
        sources(LAST, tmp_path)
    assert caught.type is outcome.Exception
    assert re.match(f"{LACKS}the commit {RELEASES[LAST]} .*git fetch --unshallow", caught.value.msg)
