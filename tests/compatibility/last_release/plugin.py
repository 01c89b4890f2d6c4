"""A pytest plugin for the last release's tests. It expects those of may_differ.toml to fail."""

import importlib
import pkgutil
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

LISTS = tomllib.loads(Path(__file__).with_name("may_differ.toml").read_text())


def pytest_load_initial_conftests():
    """Put back the internal names that test files import, so that their other tests can run."""
    for old, new in LISTS["moved"].items():
        module, _, name = old.partition(":")
        value = pkgutil.resolve_name(new) if new and isinstance(new, str) else new
        setattr(importlib.import_module(module), name, value)


def pytest_collection_modifyitems(items):
    for item in items:
        for pattern, reason in LISTS["tests"].items():
            if fnmatchcase(item.nodeid, f"tests/{pattern}"):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
