"""Parses a well-formed query. A field applies only to what directly follows it, as in dialect 2."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any, Final

from balsadb.sim.search.model.conditions import Bonus, Condition, Filter, Intersection, Union, Word
from balsadb.sim.search.model.corpus import Corpus
from balsadb.sim.search.model.options import Options
from balsadb.sim.search.model.word_query import NOTHING, WordQuery
from balsadb.sim.search.model.words import lower

_COMPARISONS: Final = {
    ">=": operator.ge,
    "<=": operator.le,
    ">": operator.gt,
    "<": operator.lt,
    "==": operator.eq,
}


class Query:
    """A parsed query."""

    def __init__(self, text: str, corpus: Corpus, options: Options) -> None:
        self._rest = text
        self._fields = {field.name.decode(): field for field in corpus.schema.fields}
        parameters = options.get(b"PARAMS", [])
        self._parameters = dict(zip(map(bytes.decode, parameters[::2]), parameters[1::2], strict=True))
        self.text = WordQuery(corpus, options)
        names = [name.decode() for name in options.get(b"INFIELDS", ())]
        self.condition = self._union(names or list(self._fields)) or NOTHING
        if b"FILTER" in options:
            self.condition = Intersection([self.condition, _between(*map(bytes.decode, options[b"FILTER"]))])
        self.nearest: tuple[int, str, bytes] | None = None
        """The count, field and vector of KNN."""
        if found := self._take(r"=>\[KNN (\d+) @(\w+) \$(\w+) AS \w+\]"):
            self.nearest = int(found[1]), found[2], self._parameters[found[3]]
        assert not self._rest, f"the model can't parse {self._rest}"

    def _take(self, pattern: str) -> re.Match[str] | None:
        if found := re.match(pattern, self._rest):
            self._rest = self._rest[found.end() :].lstrip(" ")
        return found

    def _union(self, fields: list[str]) -> Condition | None:
        groups: list[list[Condition | None]] = [[]]
        while self._rest and not self._rest.startswith((")", "=>")):
            if self._take(r"\|"):
                groups.append([])
            groups[-1].append(self._attributed(fields))
        parts = [part for group in groups if (part := self.text.intersect(group))]
        if len(parts) < 2:
            return parts[0] if parts else None
        return Union(parts, self.text.scorer == b"DISMAX")

    def _attributed(self, fields: list[str]) -> Condition | None:
        condition = self._single(fields)
        found = self._take(r"=>\{(.*?)\}")
        if found is None or condition is None:
            return condition
        if isinstance(condition, Word) and "$weight" not in found[1]:
            return condition
        group = condition if isinstance(condition, Intersection) else Intersection([condition])
        given = dict(re.findall(r"\$(\w+): ([\w.]+)", found[1]))
        return replace(
            group,
            weight=group.weight * float(given.get("weight", 1)),
            slop=float(given.get("slop", group.slop)),
            in_order=given["inorder"] == "true" if "inorder" in given else group.in_order,
        )

    def _single(self, fields: list[str]) -> Condition | None:
        if self._take(r"\("):
            condition = self._union(fields)
            self._take(r"\)")
            return condition
        if self._take("-"):
            inner = self._attributed(fields)
            return inner and _negate(inner)
        if self._take("~"):
            return Bonus(self._attributed(fields) or NOTHING)
        if condition := self._by_value():
            return condition
        if found := self._take(r"@([\w|]+):"):
            if isinstance(condition := self._attributed(found[1].split("|")), Word):
                condition.is_dispensable = False
            return condition or NOTHING
        found = self._take(r'"[^"]*"|[^ ()|=]+')
        assert found, f"the model can't parse {self._rest}"
        return Filter(lambda _: True) if found[0] == "*" else self.text.parse(found[0], fields)

    def _by_value(self) -> Condition | None:
        if missing := self._take(r"ismissing\(@(\w+)\)"):
            return Filter(lambda document: missing[1] not in document.values)
        if found := self._take(r"@(\w+):\{(.*?)\}"):
            text = found[2] if b"CASESENSITIVE" in self._fields[found[1]].flags else lower(found[2])
            patterns = [one.strip(' "') for one in text.split("|")]
            return _any_value(found[1], lambda tag: any(fnmatchcase(tag, one) for one in patterns))
        if within := self._take(r"@(\w+):\[VECTOR_RANGE (\S+) \$(\w+)\]"):
            point = self._parameters[within[3]]
            return Filter(lambda document: document.distance(within[1], point) <= float(within[2]))
        if found := self._take(r"@(\w+):\[(\S+) (\S+?)\]"):
            return _between(*found.groups())
        if compared := self._take(r"@(\w+)([<>=]=?)([-\d.]+)"):
            return _any_value(
                compared[1], lambda number: _COMPARISONS[compared[2]](number, float(compared[3]))
            )
        return None


def _negate(inner: Condition) -> Filter:
    return Filter(lambda document: inner.score(document) is None)


def _any_value(field: str, test: Callable[[Any], bool]) -> Filter:
    return Filter(lambda document: any(map(test, document.values.get(field, ()))))


def _between(field: str, least: str, most: str) -> Filter:
    excluded = [float(bound[1:]) for bound in (least, most) if bound.startswith("(")]
    return _any_value(
        field, lambda one: float(least.lstrip("(")) <= one <= float(most.lstrip("(")) and one not in excluded
    )
