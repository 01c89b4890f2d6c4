"""Modules import each other in no circles, even under `TYPE_CHECKING`, but for the few listed here."""

from __future__ import annotations

from fnmatch import fnmatch

import grimp

ALLOWED = {
    (
        "lua.runtime.run lua.runtime.support lua.runtime.operations lua.compiler.expressions "
        "lua.runtime.arrays lua.runtime.loops lua.runtime.replies lua.stdlib.base lua.stdlib.coroutines "
        "lua.stdlib.json lua.stdlib.registration"
    ): "A run of a script holds the state of the libraries, whose functions count their steps in the run.",
    ("client.aio client.blocking client.batch client.commands* client.recipes*"): (
        "A method or recipe is written once for all kinds of Clerk, and its overloads name them, so that a "
        "type checker knows whether a result has to be awaited. Only annotations close this circle."
    ),
}
"""Modules below `balsadb` that may be in one circle, and why."""


def circles() -> list[list[str]]:
    """Return each largest group of modules that all lead to each other."""
    graph = grimp.build_graph("balsadb", cache_dir=None)
    reached = {module: graph.find_upstream_modules(module) for module in graph.modules}
    groups = {
        frozenset({module, *(other for other in others if module in reached[other])})
        for module, others in reached.items()
    }
    return sorted(
        sorted(name.removeprefix("balsadb.") for name in group) for group in groups if len(group) > 1
    )


def covers(allowed: str, circle: list[str]) -> bool:
    return all(any(fnmatch(module, pattern) for pattern in allowed.split()) for module in circle)


def test_the_circles_are_those_of_the_list():
    found = circles()
    assert [circle for circle in found if not any(covers(allowed, circle) for allowed in ALLOWED)] == []
    assert [allowed for allowed in ALLOWED if not any(covers(allowed, circle) for circle in found)] == []
