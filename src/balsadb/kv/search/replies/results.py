"""The options of FT.SEARCH, the order of its results, and its reply in both protocols."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from typing import Any, Final, NamedTuple

from balsadb.kv.documents.scratch import Scratch, truncate
from balsadb.kv.search.arguments import Arguments, search_error
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import TEXT, UNNORMALIZED
from balsadb.kv.search.indexes.terms import Row, values_of
from balsadb.kv.search.indexes.text import lowered
from balsadb.kv.search.queries.conditions import EVERYTHING, AllOf, Condition, Terms
from balsadb.kv.search.queries.matching import Matcher
from balsadb.kv.search.queries.options import QueryOptions
from balsadb.kv.search.queries.query import parse_query
from balsadb.kv.search.queries.ranking import Order, sort_by_rank
from balsadb.kv.search.queries.value_query import circle, number_range
from balsadb.kv.search.replies.content import content_of, number_text, source_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.long_lists import skip
from balsadb.protocol.reply import ByProtocol, MapReply, Reply, Status

RESULTS_MAX: Final = 1_000_000
"""The limit on LIMIT's offset plus its count."""
RESULT_BYTES: Final = 640
PAIR_BYTES: Final = 160
"""The memory of one result in a reply, and of each of its fields, without their texts."""
_HIT_BYTES: Final = 640
_SPARE_RESULTS: Final = 1_024
_SORTED_BYTES: Final = 256
"""Only this much of a text decides its order."""
_INVERTED: Final = bytes(range(255, -1, -1))


class _Hit(NamedTuple):
    rank: tuple[bool, Any, bool, int]
    """A missing value comes last, and so does a document that is not indexed yet."""
    key: bytes
    score: float
    distances: dict[bytes, float]


class Search:
    """One FT.SEARCH."""

    def __init__(self, space: Keyspace, index: Index, arguments: Arguments) -> None:
        """`arguments` begin with the query. Raises CommandFailed."""
        self._space = space
        self._index = index
        self._scratch = Scratch(space.meter)
        self._schema = index.schema
        self._options = QueryOptions(index)
        self._offset, self._length = 0, 10
        self._sorted_by: bytes | None = None
        self._descends = self._has_scores = False
        self._filters: list[Condition] = []
        self._keys: frozenset[bytes] | None = None
        self._has_content = True
        self._returned: dict[bytes, bytes] | None = None
        """What RETURN has asked for, by its name in a result; None for the whole document."""
        text = arguments.word()
        while arguments:
            self._take_option(arguments.option(), arguments)
        self._query = query = parse_query(text, space, index, self._options)
        if self._filters:
            query.condition = AllOf([query.condition, *self._filters])

    def _take_option(self, option: bytes, arguments: Arguments) -> None:
        if option == b"NOCONTENT":
            self._has_content = False
        elif option == b"WITHSCORES":
            self._has_scores = True
        elif option == b"RETURN":
            names, self._returned = Arguments(arguments.counted()), {}
            self._has_content = self._has_content and bool(names)
            while names:
                name = names.word()
                self._returned[names.word() if names.take(b"AS") else name] = name
        elif option == b"LIMIT":
            self._offset, self._length = arguments.count(), arguments.count()
            if self._offset + self._length > RESULTS_MAX:
                raise search_error(b"ERR LIMIT's offset and count may add up to %d" % RESULTS_MAX)
        elif option == b"SORTBY":
            self._sorted_by = arguments.word().removeprefix(b"@")
            self._descends = arguments.take(b"ASC", b"DESC") == b"DESC"
        elif option == b"FILTER":
            self._filters.append(
                number_range(self._schema, arguments.word(), arguments.word(), arguments.word())
            )
        elif option == b"GEOFILTER":
            self._filters.append(circle(self._schema, arguments.word(), [arguments.word() for _ in range(4)]))
        elif option == b"INKEYS":
            self._keys = frozenset(arguments.counted())
        elif option != b"WITHCOUNT":
            self._options.take(option, arguments)

    # ------------------------------------------------------------------ order

    def _find(self) -> tuple[int, list[_Hit]]:
        """Return the number of matches, and a page of them."""
        space, query, value_of = self._space, self._query, self._order()
        is_scored = self._length > 0 and (
            self._has_scores or (self._sorted_by, query.nearest) == (None, None)
        )
        matcher = Matcher(space, self._index, query, is_scored, self._keys)
        is_in_order = query.nearest is None and (self._sorted_by is None or not self._length)
        if query.condition is not EVERYTHING or not is_in_order or not matcher.visibility.shows_all_rows:
            return self._rank(matcher, value_of)
        # `has_overdue` is true on some nodes only, so both ways must count the same steps (rule S4).
        looked = space.looked
        if space.has_overdue:
            total, hits = self._rank(matcher, value_of)
        else:
            total = self._index.counts[0]
            hits = []
            self._scratch.track(hits)
            for row in islice(self._index.rows(self._offset), self._length):
                space.meter.reserve(_HIT_BYTES + len(row.key))
                hits.append(self._hit(row, 0.0, value_of))
        space.looked = looked + len(hits)
        return total, hits

    def _rank(self, matcher: Matcher, value_of: Callable[[Row, float], Any]) -> tuple[int, list[_Hit]]:
        meter = self._space.meter
        order = self._indexed_order()
        page = (
            matcher.find()
            if order is None
            else matcher.find(order, self._offset, self._offset + self._length)
        )
        end = self._offset + self._length - page.before
        total = 0
        best: list[_Hit] = []
        self._scratch.track(best)
        most = 2 * end + _SPARE_RESULTS
        for row, score in page.rows:
            total += 1
            if self._length:
                if total <= most:
                    meter.reserve(_HIT_BYTES + len(row.key))
                meter.add(2)
                best.append(self._hit(row, score, value_of))
            if len(best) > most:
                sort_by_rank(meter, best)
                truncate(meter, best, end)
        sort_by_rank(meter, best)
        truncate(meter, best, end)
        skip(meter, best, self._offset - page.before)
        return page.before + total + page.after, best

    def _indexed_order(self) -> Order | None:
        """Return the order of the results; None if it is by a text or a distance."""
        if self._sorted_by is None or not self._length:
            return Order()
        field = self._schema.find(self._sorted_by)
        return (
            None if field is None or self._schema.fields[field].type == TEXT else Order(field, self._descends)
        )

    def _hit(self, row: Row, score: float, value_of: Callable[[Row, float], Any]) -> _Hit:
        query = self._query
        score = query.scorer.total(score)
        distances = {
            name: far for name, one in query.distances.items() if (far := one.distance(row)) is not None
        }
        value = value_of(row, score)
        if self._descends and value is not None:
            # No such value begins another, so inverting the bytes reverses the order.
            value = value.translate(_INVERTED) if isinstance(value, bytes) else -value
        return _Hit((value is None, value, not row.number, row.number), row.key, score, distances)

    def _order(self) -> Callable[[Row, float], Any]:
        """Return what gives the value by which a document with a score is sorted, or None."""
        name, query, meter = self._sorted_by, self._query, self._space.meter
        clause = query.nearest if name is None else query.distances.get(name)
        if clause is not None:
            return lambda row, _: clause.distance(row)
        if name is None:
            return lambda _, score: -score
        if (number := self._schema.find(name)) is None:
            raise search_error(b"ERR Property `%b` not loaded nor in schema", name)
        if self._schema.fields[number].type == TEXT:
            return lambda row, _: self._sorted_text(row.key, number)
        of_field = Terms([(values_of(number), end_of(values_of(number)))])
        return lambda row, _: of_field.first_in(row.terms, meter)

    def _sorted_text(self, key: bytes, number: int) -> bytes | None:
        field = self._schema.fields[number]
        sources = {field.name: field.identifier}
        for _, text, _ in list(content_of(self._space, self._schema, key, sources, False)):
            start = text[:_SORTED_BYTES].replace(b"\0", b"\1")
            return (start if UNNORMALIZED in field.flags else lowered(start)) + b"\0"
        return None

    # ------------------------------------------------------------------ the reply

    def run(self) -> Reply:
        """Return the reply."""
        sources = self._sources()
        flat: list[Reply] = []
        results: list[Reply] = []
        with Scratch(self._space.meter) as reply:
            reply.track(flat)
            reply.track(results)
            with self._scratch:
                total, hits = self._find()
                flat.append(total)
                self._show(hits, sources, flat, results)
            reply.keep_all()
        return ByProtocol(flat, resp3_reply(total, results))

    def _show(
        self, hits: list[_Hit], sources: dict[bytes, bytes], flat: list[Reply], results: list[Reply]
    ) -> None:
        """Append the results to the replies for RESP2 and RESP3."""
        space = self._space
        size = 0
        for hit in hits:
            space.look(1)
            space.meter.reserve(RESULT_BYTES)
            words: list[Reply] = []
            pairs: list[tuple[Reply, Reply]] = []
            for name, value in self._content(hit, sources) if self._has_content else ():
                size += len(name) + len(value)
                space.check_reply(size)
                space.meter.reserve(PAIR_BYTES + len(name) + len(value))
                space.meter.add(1)
                pairs.append((name, value))
                words += name, value
            size += len(hit.key)
            space.check_reply(size)
            facts: dict[str, Reply] = (
                {"id": hit.key, "score": hit.score} if self._has_scores else {"id": hit.key}
            )
            flat += facts.values()
            if self._has_content:
                flat.append(words)
                facts["extra_attributes"] = MapReply(pairs)
            results.append(named_fields(**facts, values=[]))

    def _sources(self) -> dict[bytes, bytes]:
        """Return the hash field or path for each name that a result takes from its document."""
        asked, name = self._returned, self._sorted_by
        if asked is None:
            asked = {} if name is None or self._schema.kind == HASH else {name: name}
        found = {
            name: source_of(self._space, self._schema, one)
            for name, one in asked.items()
            if one not in self._query.distances
        }
        return {name: source for name, source in found.items() if source is not None}

    def _content(self, hit: _Hit, sources: dict[bytes, bytes]) -> Iterator[tuple[bytes, bytes]]:
        returned = self._returned
        if hit.distances:
            asked = {name: name for name in hit.distances} if returned is None else returned
            yield from (
                (name, number_text(hit.distances[one])) for name, one in asked.items() if one in hit.distances
            )
        if sources or returned is None:
            for name, text, _ in content_of(self._space, self._schema, hit.key, sources, returned is None):
                if returned is not None or name not in hit.distances:
                    yield name, text


def resp3_reply(total: int, results: Reply) -> Reply:
    """Return the reply of a search or aggregation in RESP3."""
    return named_fields(
        attributes=[], format=Status(b"STRING"), results=results, total_results=total, warning=[]
    )


def named_fields(**fields: Reply) -> MapReply:
    """Return a map whose keys are simple strings."""
    return MapReply([(_status(name), value) for name, value in fields.items()])


@cache
def _status(name: str) -> Status:
    return Status(name.encode())
