"""The arguments of FT.AGGREGATE, and its reply."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from balsadb.kv.search.arguments import Arguments, search_error
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import NUMERIC
from balsadb.kv.search.queries.matching import Matcher
from balsadb.kv.search.queries.options import QueryOptions, check_unlogged
from balsadb.kv.search.queries.query import Query, parse_query
from balsadb.kv.search.queries.ranking import Order, Scored
from balsadb.kv.search.queries.scanner import Scanner
from balsadb.kv.search.replies.aggregation.cursors import COUNT, IDLE_MS_MAX, open_cursor
from balsadb.kv.search.replies.aggregation.expressions import Expression, parse_expression
from balsadb.kv.search.replies.aggregation.packed_rows import pack_row, page_of
from balsadb.kv.search.replies.aggregation.reducers import Maker, parse_reducer
from balsadb.kv.search.replies.aggregation.steps import Rows, Steps
from balsadb.kv.search.replies.aggregation.values import Values, loaded, size_of
from balsadb.kv.search.replies.content import ROOT, content_of, source_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.protocol.reply import Reply

STEPS_MAX: Final = 64
_KEY: Final = b"__key"
_SCORE: Final = b"__score"

type _Step = Callable[..., Rows]


class _Need(NamedTuple):
    """The documents that a step needs. Of the others it needs only how many they are."""

    order: Order | None = None
    start: int = 0
    end: int = 0


_ALL: Final = _Need()
_NONE: Final = _Need(Order())


class Aggregation:
    """One FT.AGGREGATE."""

    def __init__(self, space: Keyspace, index: Index, arguments: Arguments) -> None:
        """`arguments` begin with the query. Raises CommandFailed."""
        check_unlogged(space, b"FT.AGGREGATE")
        self._space = space
        self._index = index
        self._options = QueryOptions(index)
        self._steps = Steps(space.meter)
        self._plans: list[Callable[[Aggregation], _Step]] = []
        """Each makes a step, once the parameters and the query's distances are known. None may refer to this
        object: a node never frees the reference cycles of a long read, and its read view would stay open."""
        self._loads: dict[bytes, bytes] = {}
        """What is read from each document, by property."""
        self._properties: set[bytes] = set()
        """Those that a row has at the step that is being made."""
        self._loads_all = self._is_grouped = self._has_scores = False
        self._sort: list[int | None] | None = None
        """If the last step sorts, the most rows that it keeps; a LIMIT after it lowers that."""
        self._cursor: tuple[int, int] | None = None
        """The rows of a page, and the idle time."""
        self._need = _ALL
        """That of the step which was made last."""
        self._text = arguments.word()
        while arguments:
            self._take_option(arguments.option(), arguments)

    def _take_option(self, option: bytes, arguments: Arguments) -> None:
        if option == b"LOAD":
            self._take_load(arguments)
        elif option == b"ADDSCORES":
            self._has_scores = True
        elif option == b"WITHCURSOR":
            chosen = {b"COUNT": COUNT, b"MAXIDLE": IDLE_MS_MAX}
            while word := arguments.take(*chosen):
                chosen[word] = arguments.count() or chosen[word]
            self._cursor = chosen[b"COUNT"], min(chosen[b"MAXIDLE"], IDLE_MS_MAX)
        elif option == b"APPLY":
            text = arguments.word()
            name = arguments.word() if arguments.take(b"AS") else text
            self._plan(lambda this: this._apply(text, name))
        elif option == b"FILTER":
            text = arguments.word()
            self._plan(lambda this: partial(this._steps.filter, this._expression(text)))
        elif option == b"GROUPBY":
            self._take_group(arguments)
        elif option == b"SORTBY":
            self._take_sort(arguments)
        elif option == b"LIMIT":
            offset, count = arguments.count(), arguments.count()
            if self._sort is not None and count:
                self._sort[0] = min(offset + count, self._sort[0] or offset + count)
            self._plan(lambda this: this._limit(offset, count))
        elif option != b"WITHCOUNT":
            self._options.take(option, arguments)

    def _plan(self, plan: Callable[[Aggregation], _Step]) -> None:
        if len(self._plans) >= STEPS_MAX:
            raise search_error(b"ERR an aggregation may have %d steps" % STEPS_MAX)
        self._plans.append(plan)
        self._sort = None

    def _take_load(self, arguments: Arguments) -> None:
        if arguments.take(b"*"):
            self._loads_all = True
            return
        names = Arguments(arguments.counted())
        while names:
            name = names.word().removeprefix(b"@")
            self._loads[names.word() if names.take(b"AS") else name] = name

    def _take_group(self, arguments: Arguments) -> None:
        names, reducers = arguments.counted(), {}
        while arguments.take(b"REDUCE"):
            kind, words = arguments.option(), arguments.counted()
            generated = b"__generated_alias" + (kind + b",".join(words).replace(b"@", b"")).lower()
            reducers[arguments.word() if arguments.take(b"AS") else generated] = kind, words
        self._plan(lambda this: this._group(names, reducers))

    def _take_sort(self, arguments: Arguments) -> None:
        words, order = Arguments(arguments.counted()), []
        while words:
            order.append((words.word(), words.take(b"ASC", b"DESC") == b"DESC"))
        most = [arguments.count() or None if arguments.take(b"MAX") else None]
        self._plan(lambda this: this._sorted(order, most[0]))
        self._sort = most

    # ------------------------------------------------------------------ properties

    def _use(self, word: bytes) -> bytes:
        """Return the property that a step names. One of the index is loaded if no LOAD has named it."""
        name, schema = word.removeprefix(b"@"), self._index.schema
        self._space.meter.add(1)
        if name not in self._properties:
            is_loaded = self._loads_all and (schema.kind == HASH or name == ROOT)
            if self._is_grouped or not (is_loaded or name == _KEY or schema.find(name) is not None):
                raise search_error(b"ERR Property `%b` not loaded nor in schema", name)
            self._loads[name] = name
            self._properties.add(name)
        return name

    def _expression(self, text: bytes) -> Expression:
        scanner = Scanner(text, self._options.parameters, self._space.meter, self._space.features)
        return parse_expression(scanner, self._use, self._steps.memory)

    def _apply(self, text: bytes, name: bytes) -> _Step:
        step = partial(self._steps.apply, name, self._expression(text))
        self._properties.add(name)
        return step

    def _limit(self, offset: int, count: int) -> _Step:
        self._need = _Need(None, offset) if count else _NONE
        return partial(self._steps.limit, offset, count)

    def _sorted(self, order: list[tuple[bytes, bool]], most: int | None) -> _Step:
        order = [(self._use(name), descends) for name, descends in order]
        schema = self._index.schema
        if most is not None and len(order) == 1:
            name, descends = order[0]
            source = self._loads.get(name, name)
            # The entries of other fields may be in another order than the values that are loaded.
            field = schema.find(source) if schema.kind == HASH and source not in (_KEY, _SCORE) else None
            if field is not None and schema.fields[field].type == NUMERIC:
                self._need = _Need(Order(field, descends), 0, most)
            elif source == _SCORE and self._has_scores and descends:
                self._need = _Need(Order(), 0, most)
        return partial(self._steps.sort, order, most)

    def _group(self, names: list[bytes], reducers: dict[bytes, tuple[bytes, list[bytes]]]) -> _Step:
        properties = [self._use(name) for name in names]
        makers: dict[bytes, Maker] = {
            name: parse_reducer(kind, Arguments(words), self._use) for name, (kind, words) in reducers.items()
        }
        self._properties, self._is_grouped = {*properties, *makers}, True
        if not names and all(kind == b"COUNT" for kind, _ in reducers.values()):
            self._need = _NONE
            return partial(self._steps.count, list(makers))
        return partial(self._steps.group, properties, makers)

    # ------------------------------------------------------------------ rows

    def run(self) -> Reply:
        """Return the reply."""
        space = self._space
        if self._cursor is not None:
            space.state.search_cache.expire_cursors(space.now_ms, not space.state.is_view)
        query = parse_query(self._text, space, self._index, self._options)
        self._properties = {*self._loads, *query.distances, *[_SCORE] * self._has_scores}
        steps = [plan(self) for plan in self._plans[:1]]
        need = self._need
        steps += [plan(self) for plan in self._plans[1:]]
        found = Matcher(space, self._index, query, self._has_scores).find(*need)
        if omitted := found.before + found.after:
            steps[0] = partial(steps[0], omitted=omitted)
        rows = self._documents(query, found.rows)
        for step in steps:
            rows = step(rows)
        with self._steps.scratch:
            packed = [self._packed(row) for row in rows]
        total = len(packed) if self._steps.total is None else self._steps.total
        if self._cursor is not None:
            return open_cursor(space, self._index.id, total, packed, *self._cursor)
        return page_of(space, total, packed)

    def _packed(self, row: Values) -> bytes:
        self._steps.memory.check(size_of(row.values()))
        packed = pack_row(row, self._space.meter)
        self._steps.memory.add(len(packed) + 64)
        self._space.meter.add(2 + len(packed) // 256)
        return packed

    def _documents(self, query: Query, matches: Iterator[Scored]) -> Rows:
        space, schema = self._space, self._index.schema
        computed = {_KEY, *query.distances, *[_SCORE] * self._has_scores}
        found = {
            name: source_of(space, schema, one) for name, one in self._loads.items() if one not in computed
        }
        sources = {name: source for name, source in found.items() if source is not None}
        numeric = {field.identifier for field in schema.fields if field.type == NUMERIC}
        for row, score in matches:
            values: Values = {name: clause.distance(row) for name, clause in query.distances.items()}
            if self._has_scores:
                values[_SCORE] = query.scorer.total(score)
            content: Values = {}
            size = 0
            space.meter.add(4 + len(self._loads))
            reads = (
                content_of(space, schema, row.key, sources, self._loads_all)
                if sources or self._loads_all
                else ()
            )
            for name, text, is_number in reads:
                self._steps.memory.check(size := size + len(text))
                space.meter.add(len(text) // 4_096)
                content[name] = loaded(text) if is_number or sources.get(name, name) in numeric else text
            for name, one in self._loads.items():  # in the order of LOAD
                is_read = one not in computed
                values[name] = content.pop(name, None) if is_read else row.key if one == _KEY else values[one]
            yield {name: value for name, value in (values | content | values).items() if value is not None}
