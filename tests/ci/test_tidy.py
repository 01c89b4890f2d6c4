"""`.ci/tidy.py`: what it measures, and that its list only grows with a reason."""

from __future__ import annotations

import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest

tidy = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / ".ci/tidy.py")))
LIMIT = tidy.LIMITS["statements"]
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


BASES = """
class Storing:
    def store(self): self.item = 1
class Reading(Storing):
    def read(self): return self.own
class Stateless:
    def twice(self): return self.store(), self.store()
"""


@pytest.fixture
def measure(tmp_path):
    """Measure a module, beside which the package has `BASES`."""

    def measure(text):
        package = tmp_path / "package"
        package.mkdir(exist_ok=True)
        (package / "__init__.py").write_text("from package.bases import Reading")
        (package / "bases.py").write_text(BASES)
        (package / "module.py").write_text(text)
        source = tidy.Source(package)
        return set(tidy.measures(source.files["module.py"], source))

    return measure


def test_code_is_measured_and_documentation_is_not(measure):
    assert measure(SOURCE) == {
        ("Queue.__init__", "statements", 4),
        ("Queue.__init__", "branches", 0),
        ("Queue.take", "statements", 7),
        ("Queue.take", "branches", 7),
        ("Queue", "class-statements", 11),
        ("Queue", "methods", 2),
        ("Queue", "fields", 3),
    }


@pytest.mark.parametrize("joined", ["a, b = 1, 1", "a = b = 1", "a = 1; b = 1", "b = (a := 1)"])
def test_joining_lines_gains_nothing(measure, joined):
    assert measure(f"def f():\n  {joined}") == measure("def f():\n  a = 1\n  b = 1")


@pytest.mark.parametrize(
    ("imports", "bases"),
    [
        ("from package.bases import Reading, Stateless", "Reading, Stateless, dict"),
        ("from .bases import Reading as Base, Storing", "Base[int], Storing"),
        ("from package import Reading", "Reading"),
        ("from package import bases", "bases.Reading"),
    ],
)
def test_a_class_counts_with_the_bases_whose_state_it_shares(measure, imports, bases):
    found = measure(f"{imports}\nclass Whole({bases}):\n  def begin(self): self.own = 1")
    assert found >= {("Whole", "class-statements", 6), ("Whole", "methods", 3), ("Whole", "fields", 2)}


@pytest.fixture
def check(tmp_path):
    """Check a package with functions of these lengths. The list has `old`, at 5 above the limit."""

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
        f"module.py: new has {LIMIT + 1} statements; the limit is {LIMIT}",
        f"module.py: old has grown from {LIMIT + 5} to {LIMIT + 6} statements",
    ]


@pytest.mark.parametrize("lengths", [{"old": LIMIT + 4}, {"old": LIMIT}, {}])
def test_a_loose_or_obsolete_entry_fails_until_the_update_and_then_stays_down(check, lengths):
    (complaint,) = check(**lengths)
    assert "run `make tidy`" in complaint
    assert check(update=True, **lengths) == []
    assert check(update=True, old=LIMIT + 5) != []


def test_an_entry_rises_with_a_reason_which_stays_until_the_code_has_shrunk_again(check, tmp_path):
    file = tmp_path / "tidy.txt"
    before = file.read_text()
    file.write_text(before.rstrip() + " +3 a call costs too much here\n")
    assert check(old=LIMIT + 8) == []
    assert check(update=True, old=LIMIT + 9) != []
    assert check(update=True, old=LIMIT + 6) == []
    assert file.read_text().endswith(" +1 a call costs too much here\n")
    assert check(update=True, old=LIMIT + 5) == []
    assert file.read_text() == before


@pytest.mark.parametrize(
    "line",
    [
        "module.py old statements 99",
        "module.py new statements many",
        "module.py new fields 24 +1 ",
        "<<<<<<< HEAD",
    ],
)
def test_a_bad_entry_is_named(check, tmp_path, line):
    with (tmp_path / "tidy.txt").open("a") as file:
        file.write(line)
    with pytest.raises(SystemExit, match=r"tidy\.txt:3: "):
        check()
