"""Keeps the classes and functions of the package small.

    python .ci/tidy.py             fails unless tidy.txt lists exactly what exceeds a limit
    python .ci/tidy.py --update    first lowers or drops the entries of what has shrunk

`--update` never adds or raises an entry, unless there is no list yet. To do that, write the increase and its
reason into the entry: `FILE NAME MEASURE SIZE +INCREASE REASON`.
"""

from __future__ import annotations

import argparse
import ast
import gc
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

PACKAGE = Path(__file__).parents[1] / "src/balsadb"
LIST = Path(__file__).with_name("tidy.txt")
HEADER = (
    "# What exceeds the limits of tidy.py: file, name, measure, size, and any +increase with its reason.\n"
)
ENTRY = re.compile(r"(\S+) (\S+) (\S+) (\d+)(?: \+(\d+) (\S.*))?")
LIMITS = {"statements": 50, "branches": 24, "class-statements": 300, "methods": 36, "fields": 24}
TABLES = {"Features"}
"""Classes that are a list of named values, and grow by design."""

BRANCHES = (ast.If, ast.IfExp, ast.For, ast.AsyncFor, ast.While, ast.ExceptHandler, ast.match_case)
Function = ast.FunctionDef | ast.AsyncFunctionDef


class Item(NamedTuple):
    """One measure of one class or function."""

    file: str
    name: str
    measure: str


class Allowance(NamedTuple):
    """An entry of the list."""

    size: int
    increase: int = 0
    reason: str = ""

    @property
    def total(self) -> int:
        """The size that the code must have."""
        return self.size + self.increase

    def lowered(self, size: int) -> Allowance:
        """Return the entry for code that may have shrunk. The increase is given back first."""
        if size <= self.size:
            return Allowance(size)
        return self._replace(increase=min(self.increase, size - self.size))

    def __str__(self) -> str:
        return f"{self.size} +{self.increase} {self.reason}" if self.increase else str(self.size)


class Code(NamedTuple):
    """The measures of a function, including the functions nested in it."""

    name: str
    statements: int
    branches: int
    fields: set[str]
    """The attributes of `self` that it assigns."""
    used: set[str]
    """The attributes of `self` that it assigns or reads."""


def count_targets(target: ast.expr) -> int:
    """Count the names, attributes and items on the left of an assignment."""
    return sum(map(count_targets, target.elts)) if isinstance(target, ast.Tuple | ast.List) else 1


def count_statements(node: ast.AST) -> int:
    """Count a node without its children. Each target of an assignment counts, so joining gains nothing."""
    if isinstance(node, ast.Assign | ast.Delete):
        return sum(map(count_targets, node.targets))
    return isinstance(node, ast.stmt | ast.NamedExpr | ast.ExceptHandler | ast.match_case)


@cache
def read_function(function: Function) -> Code:
    """Measure a function."""
    statements = 0
    branches = 0
    fields = set()
    used = set()
    for node in ast.walk(function):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue  # a docstring
        statements += count_statements(node)
        if isinstance(node, BRANCHES):
            branches += 1
        elif isinstance(node, ast.BoolOp):
            branches += len(node.values) - 1
        elif isinstance(node, ast.comprehension):
            branches += 1 + len(node.ifs)
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "self":
            used.add(node.attr)
            if isinstance(node.ctx, ast.Store):
                fields.add(node.attr)
    return Code(function.name, statements, branches, fields, used)


def definitions(scope: ast.AST) -> Iterator[Function | ast.ClassDef]:
    """Yield the functions and classes of a module or class, also those under an `if` or `try`."""
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, Function | ast.ClassDef):
            yield node
        elif not isinstance(node, ast.expr):
            yield from definitions(node)


class Source:
    """The modules of a package, and the inheritance among their classes."""

    def __init__(self, package: Path) -> None:
        self.files: dict[str, ast.Module] = {}
        self._names: dict[str, ast.ClassDef | str] = {}
        """What each full name stands for: a class, or the full name from which it was imported."""
        self._bases: dict[ast.ClassDef, list[str]] = {}
        for file in package.rglob("*.py"):
            tree = ast.parse(file.read_bytes(), file)
            self.files[file.relative_to(package).as_posix()] = tree
            self._index(file.relative_to(package.parent).with_suffix("").parts, tree)

    def _index(self, path: tuple[str, ...], tree: ast.Module) -> None:
        module = ".".join(path).removesuffix(".__init__")
        nodes: list[ast.AST] = [tree]
        for node in nodes:
            if isinstance(node, ast.ImportFrom):
                origin = ".".join(filter(None, (*path[: -node.level], node.module)))
                for alias in node.names:
                    self._names[f"{module}.{alias.asname or alias.name}"] = f"{origin}.{alias.name}"
            elif isinstance(node, ast.ClassDef):
                self._names[f"{module}.{node.name}"] = node
                self._bases[node] = [f"{module}.{ast.unparse(base).partition('[')[0]}" for base in node.bases]
            if not isinstance(node, Function | ast.expr):
                nodes += ast.iter_child_nodes(node)

    def _find(self, name: str) -> ast.ClassDef | None:
        """Follow the imports of a name, or of the module before its last dot, to a class of the package."""
        owner, _, last = name.rpartition(".")
        found = self._names.get(name) or self._names.get(f"{self._names.get(owner)}.{last}")
        return self._find(found) if isinstance(found, str) else found

    def ancestors(self, node: ast.ClassDef) -> set[ast.ClassDef]:
        """Return the classes of the package from which a class inherits."""
        bases = {base for base in map(self._find, self._bases[node]) if base and base is not node}
        return bases.union(*map(self.ancestors, bases))


def read_methods(node: ast.ClassDef) -> list[Code]:
    """Measure the methods in the body of a class."""
    return [read_function(one) for one in definitions(node) if isinstance(one, Function)]


def measure_class(node: ast.ClassDef, source: Source) -> dict[str, int]:
    """Measure a class together with each base that assigns or reads one of the object's fields."""
    methods = read_methods(node)
    bases = [read_methods(base) for base in source.ancestors(node)]
    fields = {field for body in (methods, *bases) for method in body for field in method.fields}
    for base in bases:
        if any(method.used & fields for method in base):
            methods += base
    return {
        "class-statements": sum(method.statements for method in methods),
        "methods": len({method.name for method in methods}),
        "fields": len(fields),
    }


def measures(scope: ast.AST, source: Source, prefix: str = "") -> Iterator[tuple[str, str, int]]:
    """Yield the name, measure and size of everything in a module or class."""
    for node in definitions(scope):
        name = prefix + node.name
        if isinstance(node, ast.ClassDef):
            yield from measures(node, source, f"{name}.")
            bases = [measure_class(base, source) for base in source.ancestors(node)]
            for measure, size in measure_class(node, source).items():
                if all(size != base[measure] for base in bases):  # otherwise the base stands for both
                    yield name, measure, size
        else:
            code = read_function(node)
            yield name, "statements", code.statements
            yield name, "branches", code.branches


def offenders(package: Path) -> dict[Item, int]:
    """Return the size of everything that exceeds a limit."""
    found: dict[Item, int] = {}
    source = Source(package)
    for file, tree in source.files.items():
        for name, measure, size in measures(tree, source):
            if size > LIMITS[measure] and name.partition(".")[0] not in TABLES:
                item = Item(file, name, measure)
                found[item] = max(size, found.get(item, 0))  # overloads and setters share a name
    return found


def read_list(file: Path) -> dict[Item, Allowance]:
    """Read the exceptions."""
    listed: dict[Item, Allowance] = {}
    for number, line in enumerate(file.read_text("utf-8").splitlines(), 1):
        if not line or line.startswith("#"):
            continue
        entry = ENTRY.fullmatch(line)
        if entry is None or (item := Item(*entry.group(1, 2, 3))) in listed:
            form = "FILE NAME MEASURE SIZE [+INCREASE REASON]"
            sys.exit(f"{file}:{number}: this entry is repeated, or is not {form}")
        listed[item] = Allowance(int(entry[4]), int(entry[5] or 0), entry[6] or "")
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
        before = read_list(file) if file.exists() else {item: Allowance(size) for item, size in found.items()}
        kept = sorted((item, entry.lowered(found[item])) for item, entry in before.items() if item in found)
        file.write_text(HEADER + "".join(f"{' '.join(item)} {entry}\n" for item, entry in kept), "utf-8")
    return list(complaints(found, {item: entry.total for item, entry in read_list(file).items()}))


if __name__ == "__main__":
    gc.disable()  # collections would scan all syntax trees again and again
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--update", action="store_true")
    sys.exit("\n".join(tidy(PACKAGE, LIST, parser.parse_args().update)) or 0)
