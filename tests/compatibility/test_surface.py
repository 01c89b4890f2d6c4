"""What a program could use of a release is still there (docs/compatibility.md)."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

import balsadb
from balsadb.cli.main import app
from balsadb.client.core import call
from compatibility import surface
from compatibility.breaks import breaks
from compatibility.releases import RELEASES
from installed import ABILITIES

LISTS = {path.stem: path for path in sorted(Path(__file__).with_name("surfaces").glob("*.txt"))}
INSTEAD = {
    # Served in another way, which test_python_api.py tries.
    "cli balsadb inspect --keys reads BALSADB_KEYS": "variable BALSADB_KEYS",
    # 0.3.0 has another third parameter. No order serves both releases, so those of 0.1.0 are held by name.
    "python balsadb.client.ClerkOptions(connect_timeout=, answer_timeout=, backoff_min=,": (
        "python balsadb.client.ClerkOptions(connect_timeout=, answer_timeout=, *, backoff_min=,"
    ),
}
"""Beginnings of lines of 0.1.0, and what is held in their place."""


def promised(version: str) -> list[str]:
    text = LISTS[version].read_text()
    for old, new in INSTEAD.items() if version == "0.1.0" else ():
        assert old in text
        text = text.replace(old, new)
    has_proc = ABILITIES["/proc"]()  # from which the process metrics of every release come
    return [line for line in text.splitlines() if has_proc or not line.startswith("metric process_")]


@pytest.fixture(scope="module")
def today() -> list[str]:
    return surface.lines()


@pytest.mark.slow
@pytest.mark.parametrize("version", LISTS)
def test_all_that_a_release_had_is_served(version, today):
    assert not (found := breaks(promised(version), today)), "\n".join(found)


def test_each_list_has_every_part_of_the_interface():
    assert set(RELEASES) <= set(LISTS)
    for version in LISTS:
        parts = {line.split()[0] for line in promised(version)}
        assert parts == {"cli", "config", "http", "metric", "python", "redis", "status", "variable"}


def test_what_is_taken_from_the_package_is_missed(today, monkeypatch):
    monkeypatch.delattr(balsadb.Node, "clients")
    monkeypatch.setattr(balsadb.Clerk, "get", lambda self, key, db: None)
    rest = [one for one in app.registered_commands if one.callback.__name__ != "digest"]
    monkeypatch.setattr(app, "registered_commands", rest)
    monkeypatch.setattr(surface, "COMMANDS", {k: v for k, v in surface.COMMANDS.items() if k != b"APPEND"})
    found = breaks(today, [*surface.python(), *surface.command_line(), *surface.commands()])
    assert {
        "gone: python balsadb.Node.clients()",
        "changed: python balsadb.Clerk.get(key) is now (key, db)",
        "gone: cli balsadb digest --json is a switch",
        "gone: redis APPEND(word, word, /)",
    } <= set(found)


def test_a_compiled_class_is_described_by_its_source(today, monkeypatch):
    monkeypatch.setattr(call, "__file__", str(Path(call.__file__).with_name("call.cpython-311.so")))
    monkeypatch.setattr(call.ClerkOptions, "__init__", lambda *unknown: None)
    assert [line for line in surface.python() if "ClerkOptions(" in line and line in today]
    assert sys.modules[call.__name__] is call


@pytest.mark.parametrize(
    ("old", "new", "served"),
    [
        ("a", "a, b=", True),
        ("a", "a, *, b=", True),
        ("a, b", "a, b=", True),
        ("a, *, b=", "a, b=", True),
        ("*, a=, b=", "*, b=, a=", True),
        ("a, /", "b", True),
        ("word, word, /", "word, /, *words", True),
        ("word, /, *words", "word, word=, /, *words", True),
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
        ("word, /, *words", "word, word, /, *words", False),
        ("*, --db=", "*, --db", False),
    ],
)
def test_parameters_serve_when_every_old_call_means_the_same(old, new, served):
    assert (not breaks([f"f({old})"], [f"f({new})", "g()"])) == served
