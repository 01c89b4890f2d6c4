"""The compiled package: what is compiled, what its sources must keep to, and what a build says that fails."""

from __future__ import annotations

import ast
import importlib.util
import os
import re
import shutil
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Protocol

import pytest

import balsadb
from balsadb.version import is_compiled
from installed import require_package
from tiers import few

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src"
BUILTINS = {"all", "any", "dict", "frozenset", "list", "max", "min", "next", "set", "sorted", "sum", "tuple"}
WALKS_THROUGH_ALL = BUILTINS | {"accumulate", "deque", "extend", "fromkeys", "join", "nsmallest", "update"}
"""Functions that take a list for a generator without a difference; the compiler knows `next` by itself."""


def load_hook():
    spec = importlib.util.spec_from_file_location("hatch_build", ROOT / "hatch_build.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


hatch_build = load_hook()
HOT = hatch_build.hot_modules(SOURCE)


def test_every_pattern_of_hot_modules_names_some():
    for pattern in hatch_build.HOT:
        assert any(Path(name).match(f"balsadb/{pattern}") for name in HOT), pattern
    for folder, names in hatch_build.COLD.items():
        for name in names.split():
            assert (SOURCE / f"balsadb/{folder}/{name}.py").exists()


@pytest.mark.parametrize("name", ["hashes.fields", "lists.elements"])
def test_commands_keep_their_summaries_without_docstrings(name):
    module = importlib.import_module(f"balsadb.kv.commands.{name}")
    source = (SOURCE / f"balsadb/kv/commands/{name.replace('.', '/')}.py").read_text()
    stripped = {"__name__": module.__name__}
    exec(compile(hatch_build.with_summaries(source), name, "exec", optimize=2), stripped)
    assert stripped["COMMANDS"][0].handler.__doc__ is None
    assert [one.summary for one in stripped["COMMANDS"]] == [one.summary for one in module.COMMANDS]


def test_no_interpreted_class_derives_from_a_compiled_one():
    """It could not be instantiated. Exceptions and protocols stay ordinary classes when they are compiled."""
    compiled = {name.removesuffix(".py").replace("/", ".") for name in HOT}
    wrong = []
    for path in SOURCE.rglob("*.py"):
        name = path.relative_to(SOURCE).with_suffix("").as_posix().replace("/", ".")
        if name in compiled or not re.search(r"^class \w+\(", path.read_text(), re.MULTILINE):
            continue
        plugins = "balsadb.redis.kombu", "balsadb.redis.celery", "balsadb.django"
        if name.startswith(plugins) or name == "balsadb.redis.rq":
            continue  # their bases are those of packages that may not be installed
        for kind in vars(importlib.import_module(name.removesuffix(".__init__"))).values():
            if isinstance(kind, type) and kind.__module__ == name and not issubclass(kind, BaseException):
                bases = [base for base in kind.__bases__ if Protocol not in base.__bases__]
                wrong += [(kind, base) for base in bases if base.__module__ in compiled]
    assert wrong == []


def test_a_checkout_runs_its_sources_and_an_installed_native_package_has_every_hot_module_compiled():
    names = {name: name.removesuffix(".py").replace("/", ".") for name in HOT}
    origins = {name: importlib.util.find_spec(module).origin for name, module in names.items()}
    compiled = {name for name, origin in origins.items() if origin.endswith(tuple(EXTENSION_SUFFIXES))}
    in_checkout = Path(balsadb.__file__).is_relative_to(SOURCE)
    assert compiled == (set() if in_checkout else set(HOT))
    assert is_compiled() is not in_checkout


def check_generator_expressions(tree: ast.Module) -> None:
    """The compiler makes lists of them: code that returned or kept one would have no iterator."""
    for parent in ast.walk(tree):
        for child in ast.iter_child_nodes(parent):
            if not isinstance(child, ast.GeneratorExp) or isinstance(parent, ast.Starred):
                continue
            function = ast.unparse(parent.func).split(".")[-1] if isinstance(parent, ast.Call) else None
            assert function in WALKS_THROUGH_ALL, f"line {child.lineno}: write a function that yields"


def check_named_tuples(tree: ast.Module) -> None:
    """A compiled module evaluates their types, so these must be imported at run time."""
    guards = [
        one for one in tree.body if isinstance(one, ast.If) and ast.unparse(one.test) == "TYPE_CHECKING"
    ]
    absent = {
        one.asname or one.name for guard in guards for one in ast.walk(guard) if isinstance(one, ast.alias)
    }
    for kind in tree.body:
        if isinstance(kind, ast.ClassDef) and "NamedTuple" in map(ast.unparse, kind.bases):
            types = {ast.unparse(one.annotation) for one in kind.body if isinstance(one, ast.AnnAssign)}
            assert not types & absent


def attributes_of(function: ast.AST) -> list[tuple[int, int, str, bool]]:
    """Return the uses of attributes of self, in their order: line, column, name, whether it is read."""
    return sorted(
        (node.lineno, node.col_offset, node.attr, isinstance(node.ctx, ast.Load))
        for node in ast.walk(function)
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "self"
    )


def check_reads_after_none(tree: ast.Module) -> None:
    """The compiler assumes that an attribute stays None, whatever was called since it was set."""
    for function in ast.walk(tree):
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        uses = attributes_of(function)
        for statement in ast.walk(function):
            if not isinstance(statement, ast.Assign | ast.AnnAssign) or statement.value is None:
                continue
            if ast.unparse(statement.value) != "None":
                continue
            targets = statement.targets if isinstance(statement, ast.Assign) else [statement.target]
            for target in targets:
                if isinstance(target, ast.Attribute):
                    later = [
                        use
                        for use in uses
                        if use[2] == target.attr and use[:2] > (target.lineno, target.col_offset)
                    ]
                    assert not (later and later[0][3]), (
                        f"line {later[0][0]}: {target.attr} was set to None before"
                    )


@pytest.mark.slow
@pytest.mark.parametrize("name", HOT)
def test_a_hot_module_avoids_what_the_compiler_gets_wrong(name):
    tree = ast.parse((SOURCE / name).read_text())
    check_generator_expressions(tree)
    check_named_tuples(tree)
    check_reads_after_none(tree)
    assert "cached_property" not in ast.dump(tree), "compiled, it caches nothing"


@pytest.mark.slow
@pytest.mark.skipif(not is_compiled(), reason="the sources are what is installed")
@pytest.mark.parametrize("seed", few([1, 2, 5, 7], 2))  # clusters in which much happens
def test_the_installed_package_does_the_same_as_the_sources_event_by_event(seed):
    """Nodes of one cluster may be compiled or not, and must come to the same state."""

    def run(**variables: str) -> bytes:
        line = [sys.executable, "-m", "balsadb", "sim", "--seed", str(seed), "--trace"]
        environment = {k: v for k, v in os.environ.items() if k != "PYTHONPATH"} | variables
        return subprocess.run(line, env=environment, capture_output=True, check=True, timeout=110).stdout

    trace = run()
    assert trace.count(b"\n") > 1000
    assert run(PYTHONPATH=str(SOURCE)) == trace


@pytest.mark.long
@pytest.mark.parametrize(
    ("source", "compiler", "reason"),
    [
        ("def one() -> int:\n    return 'one'\n", None, "Incompatible return value type"),
        ("def one() -> int:\n    return 1\n", "no-such-compiler", "no-such-compiler"),
    ],
    ids=["mypyc refuses the source", "no C compiler"],
)
def test_a_build_that_fails_says_what_to_do_and_shows_no_traceback(tmp_path, source, compiler, reason):
    require_package("mypyc")
    for name in ("pyproject.toml", "README.md", "hatch_build.py"):
        shutil.copy(ROOT / name, tmp_path)
    package = tmp_path / "src/balsadb"
    (package / "raft").mkdir(parents=True)
    for name in ("__init__.py", "raft/__init__.py"):
        (package / name).touch()
    shutil.copy(SOURCE / "balsadb/version.py", package)
    (package / "raft/node.py").write_text(source)
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel"],
        cwd=tmp_path,
        env=os.environ | {"BALSADB_NATIVE": "1"} | ({"CC": compiler} if compiler else {}),
        capture_output=True,
        text=True,
        timeout=100,
    )
    said = done.stdout + done.stderr
    assert done.returncode == 1
    assert "translating 1 modules to C" in said
    assert reason in said
    assert "BalsaDB was not compiled" in said
    assert "apt install gcc python3-dev" in said
    assert "Traceback" not in said
    assert not list(tmp_path.glob("dist/*.whl"))
