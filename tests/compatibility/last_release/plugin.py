"""A pytest plugin for the last release's tests. It expects those of may_differ.toml to fail."""

import importlib
import json
import pkgutil
import sys
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

LISTS = tomllib.loads(Path(__file__).with_name("may_differ.toml").read_text())


def pytest_load_initial_conftests():
    """Put back the internal names that test files import, so that their other tests can run."""
    for old, new in sorted(json.loads(Path(__file__).with_name("renamed.json").read_text()).items()):
        parent, _, name = old.rpartition(".")
        package = importlib.import_module(parent)
        if not Path(package.__path__[0], name, "__init__.py").exists():  # else a package has that name now
            module = sys.modules[old] = importlib.import_module(new)
            setattr(package, name, module)
    for old, new in LISTS["moved"].items():
        module, _, name = old.partition(":")
        value = pkgutil.resolve_name(new) if new and isinstance(new, str) else new
        setattr(importlib.import_module(module), name, value)


def pytest_collection_modifyitems(items):
    for item in items:
        for pattern, reason in LISTS["tests"].items():
            if fnmatchcase(item.nodeid, f"tests/{pattern}"):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
