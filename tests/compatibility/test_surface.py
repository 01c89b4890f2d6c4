"""What the manual of the last release names is still there (docs/compatibility.md)."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

import balsadb
from balsadb.cli.main import app
from balsadb.client.config import tls
from compatibility import surface
from compatibility.breaks import breaks
from compatibility.releases import LAST
from installed import ABILITIES

LISTS = Path(__file__).with_name("surfaces")


def promised() -> list[str]:
    has_proc = ABILITIES["/proc"]()  # from which the process metrics come
    listed = (LISTS / f"{LAST}.txt").read_text().splitlines()
    return [line for line in listed if has_proc or not line.startswith("metric process_")]


@pytest.fixture(scope="module")
def today() -> list[str]:
    return surface.lines()


@pytest.mark.slow
def test_all_that_the_manual_named_is_served(today):
    assert not (found := breaks(promised(), today)), "\n".join(found)


def test_the_only_list_has_every_part_of_the_interface():
    assert [path.stem for path in LISTS.iterdir()] == [LAST]
    parts = {line.split()[0] for line in promised()}
    assert parts == {"cli", "config", "http", "metric", "python", "redis", "status", "variable"}
    assert "python balsadb.django.Cache" in promised()


def test_only_what_a_manual_names_is_listed(tmp_path):
    (tmp_path / "README.md").write_text("`balsadb.Tls` has `ca`, and a key. `balsadb backup --verify`")
    kept = ["python balsadb.Tls.ca", "cli balsadb backup --verify is a switch"]
    left = ["python balsadb.Tls.key", "cli balsadb backup --verify reads BALSADB_VERIFY"]
    assert surface.named(kept + left, tmp_path) == kept


def test_what_is_taken_from_the_package_is_missed(today, monkeypatch):
    monkeypatch.delattr(balsadb.Clerk, "close")
    monkeypatch.setattr(balsadb.Clerk, "get", lambda self, key, db: None)
    rest = [one for one in app.registered_commands if one.callback.__name__ != "digest"]
    monkeypatch.setattr(app, "registered_commands", rest)
    monkeypatch.setattr(surface, "COMMANDS", {k: v for k, v in surface.COMMANDS.items() if k != b"APPEND"})
    found = breaks(today, [*surface.python(), *surface.command_line(), *surface.commands()])
    assert {
        "gone: python balsadb.Clerk.close()",
        "changed: python balsadb.Clerk.get(key) is now (key, db)",
        "gone: cli balsadb digest --json is a switch",
        "gone: redis APPEND",
    } <= set(found)


def test_a_compiled_class_is_described_by_its_source(today, monkeypatch):
    monkeypatch.setattr(tls, "__file__", str(Path(tls.__file__).with_name("tls.cpython-314.so")))
    monkeypatch.setattr(tls.Tls, "__init__", lambda *unknown: None)
    assert [line for line in surface.python() if "Tls(" in line and line in today]
    assert sys.modules[tls.__name__] is tls


@pytest.mark.parametrize(
    ("old", "new", "served"),
    [
        ("a", "a, b=", True),
        ("a", "a, *, b=", True),
        ("a, b", "a, b=", True),
        ("a, *, b=", "a, b=", True),
        ("*, a=, b=", "*, b=, a=", True),
        ("*keys", "*names, a=", True),
        ("a", "a, b", False),
        ("a", "a, *, b", False),
        ("a", "b", False),
        ("a", "a, /", False),
        ("a, b", "b, a", False),
        ("a, b=", "a, b", False),
        ("a, b=", "a", False),
        ("a, b=", "a, c=, b=", False),
        ("a, b=", "a, *, b=", False),
        ("a, b=", "a, *rest, b=", False),
        ("*, a=", "**named", False),
        ("*keys", "keys", False),
        ("*keys", "a=, *keys", False),
        ("a, **named", "a", False),
        ("*, a=", "*, a", False),
    ],
)
def test_parameters_serve_when_every_old_call_means_the_same(old, new, served):
    assert (not breaks([f"f({old})"], [f"f({new})", "g()"])) == served
