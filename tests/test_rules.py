"""docs/architecture/rules.md has every safety rule that is cited, and names code and bugs that are there."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

import balsadb
from mutants.catalogue import MUTANTS

SOURCE = Path(balsadb.__file__).parent
TESTS = Path(__file__).parent
PAGE = (TESTS.parent / "docs/architecture/rules.md").read_text()
RULES = dict(re.findall(r"^### (\w+)\n(.*?)(?=^##|\Z)", PAGE, re.MULTILINE | re.DOTALL))


def cited(folder: Path) -> dict[str, Path]:
    """Return the rules that the files of a folder name, each with one of the files."""
    found = {}
    for path in folder.rglob("*.py"):
        for sentence in re.findall(r"\b[Rr]ules? [A-Z]\d[^.:;)]*|\([A-Z]\d+\)", path.read_text()):
            found |= dict.fromkeys(re.findall(r"\b[A-Z]\d+\b", sentence), path)
    return found


def defined(module: str) -> set[str]:
    """Return the classes and functions of a module; those of a class with its name in front."""
    tree = ast.parse((SOURCE / f"{module.replace('.', '/')}.py").read_text())
    kinds = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    outer = [node for node in tree.body if isinstance(node, kinds)]
    inner = [f"{node.name}.{part.name}" for node in outer for part in node.body if isinstance(part, kinds)]
    return {node.name for node in outer} | set(inner)


@pytest.mark.slow
def test_every_rule_is_cited_by_the_code_and_by_a_test():
    assert set(RULES) <= set(cited(SOURCE))
    assert set(RULES) <= set(cited(TESTS)) | {rule for mutant in MUTANTS for rule in mutant.rule.split(", ")}


@pytest.mark.parametrize("folder", [SOURCE, TESTS])
def test_every_rule_that_is_cited_is_on_the_page(folder):
    assert {rule: path for rule, path in cited(folder).items() if rule not in RULES} == {}


@pytest.mark.parametrize("rule", RULES)
def test_code_and_planted_bug_of_a_rule_are_there(rule):
    text = " ".join(RULES[rule].split())
    places = re.findall(r"`([\w.]+):([\w.]+)`", text)
    assert places
    assert [f"{module}:{name}" for module, name in places if name not in defined(module)] == []
    bug = text.partition("* Planted bug: ")[2]
    assert [rule in mutant.rule for mutant in MUTANTS if mutant.name == bug] == [True], bug
