"""The lock file pins everything that CI installs."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    ("system", "machine"), [("linux", "x86_64"), ("darwin", "x86_64"), ("darwin", "arm64")]
)
def test_every_requirement_is_pinned_to_a_version_that_it_allows(system, machine):
    def applying(lines):
        there = {"sys_platform": system, "platform_machine": machine}
        return [one for one in map(Requirement, lines) if one.marker is None or one.marker.evaluate(there)]

    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = (project["optional-dependencies"][name] for name in ("compiler", "check", "test", "dev"))
    wanted = applying(line for lines in (project["dependencies"], *extras) for line in lines)
    lines = (ROOT / ".ci/constraints.txt").read_text().splitlines()
    locked = applying(line for line in lines if not line.startswith("#"))
    pins = {one.name: str(one.specifier).removeprefix("==") for one in locked}
    stale = [
        str(one) for one in wanted if not one.specifier.contains(pins.get(canonicalize_name(one.name), "0"))
    ]
    assert stale == [], "run `make lock`"
