"""Keeps the classes and functions of the package small, and the list of exceptions shrinking.

    python .ci/tidy.py             fails unless tidy.txt lists exactly what exceeds a limit
    python .ci/tidy.py --update    first lowers or drops the entries of what has shrunk

`--update` never adds or raises an entry, unless there is no list yet.
"""

from __future__ import annotations

import argparse
import ast
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

PACKAGE = Path(__file__).parents[1] / "src/balsadb"
LIST = Path(__file__).with_name("tidy.txt")
HEADER = (
    "# What exceeds the limits of tidy.py: file, name, measure, size. Sizes may only fall (`make tidy`).\n"
)
LIMITS = {"lines": 60, "branches": 24, "class-lines": 300, "methods": 36, "fields": 24}
TABLES = {"Features"}
"""Classes that are a list of named values, and grow by design."""

BRANCHES = (ast.If, ast.IfExp, ast.For, ast.AsyncFor, ast.While, ast.ExceptHandler, ast.match_case)
Function = ast.FunctionDef | ast.AsyncFunctionDef


class Item(NamedTuple):
    """One measure of one class or function."""

    file: str
    name: str
    measure: str


class Code(NamedTuple):
    """The measures of a function, including the functions nested in it."""

    lines: int
    """Lines with code: documentation is free."""
    branches: int
    fields: set[str]
    """The attributes of `self` that it assigns."""


def read_function(function: Function) -> Code:
    """Measure a function."""
    lines, branches, fields = set(), 0, set()
    nodes: list[ast.AST] = [function]
    for node in nodes:
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue  # a docstring
        nodes += ast.iter_child_nodes(node)
        if isinstance(node, ast.stmt | ast.expr | ast.arg | ast.ExceptHandler | ast.pattern):
            lines.add(node.lineno)
        if isinstance(node, BRANCHES):
            branches += 1
        elif isinstance(node, ast.BoolOp):
            branches += len(node.values) - 1
        elif isinstance(node, ast.comprehension):
            branches += 1 + len(node.ifs)
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            fields |= {node.attr} if ast.unparse(node.value) == "self" else set()
    return Code(len(lines), branches, fields)


def definitions(scope: ast.AST) -> Iterator[Function | ast.ClassDef]:
    """Yield the functions and classes of a module or class, also those under an `if` or `try`."""
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, Function | ast.ClassDef):
            yield node
        elif not isinstance(node, ast.expr):
            yield from definitions(node)


def measures(scope: ast.Module | ast.ClassDef, path: tuple[str, ...] = ()) -> Iterator[tuple[str, str, int]]:
    """Yield the name, measure and size of everything in a module or class."""
    methods, lines, fields = set(), 0, set()
    for node in definitions(scope):
        if isinstance(node, ast.ClassDef):
            yield from measures(node, (*path, node.name))
            continue
        name, code = ".".join((*path, node.name)), read_function(node)
        yield name, "lines", code.lines
        yield name, "branches", code.branches
        methods.add(node.name)
        lines += code.lines
        fields |= code.fields
    if path:
        for measure, size in ("class-lines", lines), ("methods", len(methods)), ("fields", len(fields)):
            yield ".".join(path), measure, size


def offenders(package: Path) -> dict[Item, int]:
    """Return the size of everything that exceeds a limit."""
    found: dict[Item, int] = {}
    for file in package.rglob("*.py"):
        for name, measure, size in measures(ast.parse(file.read_bytes(), file)):
            if size > LIMITS[measure] and name.partition(".")[0] not in TABLES:
                item = Item(file.relative_to(package).as_posix(), name, measure)
                found[item] = max(size, found.get(item, 0))  # overloads and setters share a name
    return found


def read_list(file: Path) -> dict[Item, int]:
    """Read the exceptions."""
    listed: dict[Item, int] = {}
    for number, line in enumerate(file.read_text("utf-8").splitlines(), 1):
        match line.partition("#")[0].split():
            case []:
                pass
            case [path, name, measure, size] if size.isdecimal() and Item(path, name, measure) not in listed:
                listed[Item(path, name, measure)] = int(size)
            case _:
                sys.exit(f"{file}:{number}: this entry is repeated, or is not FILE NAME MEASURE SIZE")
    return listed


def complaints(found: dict[Item, int], listed: dict[Item, int]) -> Iterator[str]:
    """Yield a line for each difference between the source and the list."""
    for item in sorted(found.keys() | listed.keys()):
        what = f"{item.file}: {item.name}"
        if item not in found:
            yield f"{what} is gone or within the limit on {item.measure}; run `make tidy`"
        elif item not in listed:
            yield f"{what} has {found[item]} {item.measure}; the limit is {LIMITS[item.measure]}"
        elif found[item] > listed[item]:
            yield f"{what} has grown from {listed[item]} to {found[item]} {item.measure}"
        elif found[item] < listed[item]:
            yield f"{what} has shrunk from {listed[item]} to {found[item]} {item.measure}; run `make tidy`"


def tidy(package: Path, file: Path, update: bool) -> list[str]:
    """Compare a package with its list of exceptions, and return the complaints."""
    found = offenders(package)
    if update:
        before = read_list(file) if file.exists() else found
        kept = sorted((item, min(size, found[item])) for item, size in before.items() if item in found)
        file.write_text(HEADER + "".join(f"{' '.join(item)} {size}\n" for item, size in kept), "utf-8")
    return list(complaints(found, read_list(file)))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--update", action="store_true")
    sys.exit("\n".join(tidy(PACKAGE, LIST, parser.parse_args().update)) or 0)
