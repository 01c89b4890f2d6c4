"""Every link from one page of the documentation to another file leads somewhere, to its heading too."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PAGES = [
    *ROOT.glob("*.md"),
    *(page for part in ("docs", "benchmarks", "client") for page in (ROOT / part).rglob("*.md")),
]
FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]*))?\)")


@cache
def anchors(page: Path) -> set[str]:
    """Return what leads to the headings of a page, as hosting sites name them."""
    headings = re.findall(r"^#+ (.*)", FENCED.sub("", page.read_text()), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_files_and_headings(page):
    for name, anchor in LINK.findall(FENCED.sub("", page.read_text())):
        target = page.parent / name if name else page
        assert target.exists(), name
        assert not anchor or anchor in anchors(target), f"{name}#{anchor}"


@pytest.fixture(scope="module")
def files():
    return [
        path.as_posix() for part in ("src", "tests", "benchmarks") for path in (ROOT / part).rglob("*.py")
    ]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_modules_that_are_named_exist(page, files):
    named = set(re.findall(r"`([\w/]+\.py)`", page.read_text()))
    assert {name for name in named if not any(file.endswith(f"/{name}") for file in files)} <= {
        "hatch_build.py"
    }


def test_a_heading_is_found_by_its_anchor():
    assert {"add-a-command", "planted-bugs"} <= anchors(ROOT / "CONTRIBUTING.md")


def test_the_index_has_every_page_of_the_manual():
    linked = {name for name, _ in LINK.findall((ROOT / "docs/README.md").read_text())}
    assert {page.name for page in (ROOT / "docs").glob("*.md")} - linked == {"README.md"}


def test_pages_that_the_source_and_the_deployment_files_name_exist():
    files = [*(ROOT / "src").rglob("*.py"), *(ROOT / "deploy").rglob("*.*")]
    named = {
        found for file in files for found in re.findall(r"(docs/[\w/-]+\.md)#?([\w-]*)", file.read_text())
    }
    assert named
    for name, anchor in named:
        assert {anchor} - {""} <= anchors(ROOT / name), name
