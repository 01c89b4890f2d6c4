"""`.ci/tidy.py`: what it measures, and that its list can only shrink."""

from __future__ import annotations

import ast
import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest

tidy = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / ".ci/tidy.py")))
LIMIT = tidy.LIMITS["lines"]
SOURCE = '''
if True:
    class Queue:
        def __init__(self, other):
            """Documentation is free."""
            # So are comments, and empty lines.

            self.items, self.count = [], 0
            """And the docstrings of fields."""
            other.queue = self.first

        async def take(self):
            self.count -= 1
            while self.items and self.count or self.first:
                try:
                    return [one for one in self.items if one]
                except KeyError:
                    self.failed = 1 if self.count else 2
'''


def test_code_is_measured_and_documentation_is_not():
    assert set(tidy.measures(ast.parse(SOURCE))) == {
        ("Queue.__init__", "lines", 3),
        ("Queue.__init__", "branches", 0),
        ("Queue.take", "lines", 7),
        ("Queue.take", "branches", 7),
        ("Queue", "class-lines", 10),
        ("Queue", "methods", 2),
        ("Queue", "fields", 3),
    }


@pytest.fixture
def check(tmp_path):
    """Check a package with functions of these lengths. The list has `old`, at 5 lines above the limit."""

    def check(update=False, **lengths):
        functions = (f"def {name}():\n" + "    pass\n" * (lines - 1) for name, lines in lengths.items())
        (tmp_path / "module.py").write_text("".join(functions))
        return tidy.tidy(tmp_path, tmp_path / "tidy.txt", update)

    assert check(update=True, old=LIMIT + 5) == []
    return check


def test_what_is_listed_or_at_the_limit_passes(check):
    assert check(old=LIMIT + 5, new=LIMIT) == []


@pytest.mark.parametrize("update", [False, True])
def test_nothing_may_grow_or_join_the_list(check, update):
    assert check(update, old=LIMIT + 6, new=LIMIT + 1) == [
        f"module.py: new has {LIMIT + 1} lines; the limit is {LIMIT}",
        f"module.py: old has grown from {LIMIT + 5} to {LIMIT + 6} lines",
    ]


@pytest.mark.parametrize("lengths", [{"old": LIMIT + 4}, {"old": LIMIT}, {}])
def test_a_loose_or_obsolete_entry_fails_until_the_update_and_then_stays_down(check, lengths):
    (complaint,) = check(**lengths)
    assert "run `make tidy`" in complaint
    assert check(update=True, **lengths) == []
    assert check(update=True, old=LIMIT + 5) != []


@pytest.mark.parametrize("line", ["module.py old lines 99", "module.py new lines many", "<<<<<<< HEAD"])
def test_a_bad_entry_is_named(check, tmp_path, line):
    with (tmp_path / "tidy.txt").open("a") as file:
        file.write(line)
    with pytest.raises(SystemExit, match=r"tidy\.txt:3: "):
        check()
