"""The options of FT.SEARCH, and its reply in both protocols."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from balsadb.kv.documents.document import Document, text_of
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.documents.selection import STEPS_MIN
from balsadb.kv.protocol.reply import ByProtocol, MapReply, Reply, Status
from balsadb.kv.search.catalog import Definition
from balsadb.kv.search.conditions import AllOf, Condition
from balsadb.kv.search.matching import Matcher, Page
from balsadb.kv.search.query import circle, number_range, parse_query
from balsadb.kv.search.words import Words, search_error, unsupported
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.types.hashes import Hash

RESULTS_MAX: Final = 1_000_000
"""The limit on LIMIT's offset plus its count."""
_ABOUT_TEXT: Final = b"VERBATIM", b"NOSTOPWORDS", b"INORDER"
"""Options that change nothing in a query without words."""


class Search:
    """One FT.SEARCH."""

    def __init__(self, space: Keyspace, definition: Definition, words: Words) -> None:
        """`words` begin with the query. Raises CommandFailed."""
        self._space = space
        self._definition = definition
        self._schema = definition.schema
        self._page = Page(0, 10)
        self._filters: list[Condition] = []
        self._parameters: dict[bytes, bytes] = {}
        self._keys: frozenset[bytes] | None = None
        self._has_content = True
        self._returned: dict[bytes, bytes] | None = None
        """The field or path for each name in a result; None for the whole document."""
        query = words.word()
        while words:
            self._take_option(words.option(), words)
        self._condition = parse_query(query, self._schema, self._parameters, space.meter)

    def _take_option(self, option: bytes, words: Words) -> None:
        schema = self._schema
        if option == b"NOCONTENT":
            self._has_content = False
        elif option == b"RETURN":
            self._take_returned(Words(words.counted()))
        elif option == b"LIMIT":
            self._page = self._page._replace(offset=words.count(), length=words.count())
            if self._page.offset + self._page.length > RESULTS_MAX:
                raise search_error(b"ERR LIMIT's offset and count may add up to %d" % RESULTS_MAX)
        elif option == b"SORTBY":
            if (field := schema.find(name := words.word().removeprefix(b"@"))) is None:
                raise search_error(b"ERR Property `%b` not loaded nor in schema", name)
            self._page = self._page._replace(
                sort_field=field, descends=words.take(b"ASC", b"DESC") == b"DESC"
            )
        elif option == b"PARAMS":
            if len(pairs := words.counted()) % 2:
                raise search_error(b"ERR PARAMS needs a value for each name")
            self._parameters.update(zip(pairs[::2], pairs[1::2], strict=True))
        elif option == b"FILTER":
            self._filters.append(number_range(schema, words.word(), words.word(), words.word()))
        elif option == b"GEOFILTER":
            self._filters.append(circle(schema, words.word(), [words.word() for _ in range(4)]))
        elif option == b"INKEYS":
            self._keys = frozenset(words.counted())
        elif option == b"TIMEOUT":
            words.count()  # an answer is never cut short
        elif option == b"DIALECT":
            if words.count() not in (1, 2):
                raise search_error(b"ERR only DIALECT 1 and 2 are supported")
        elif option not in (*_ABOUT_TEXT, b"WITHCOUNT"):
            raise unsupported(option)

    def _take_returned(self, words: Words) -> None:
        self._has_content, self._returned = self._has_content and bool(words), {}
        while words:
            name = words.word()
            field = self._schema.find(name)
            source = name if field is None else self._schema.fields[field].identifier
            if self._schema.kind != HASH and source.startswith(b"$"):
                self._space.meter.add(1 + len(source) // 8)
                parse_path(source)
            name = words.word() if words.take(b"AS") else name
            if field is not None or self._schema.kind == HASH or source.startswith(b"$"):
                self._returned[name] = source

    def run(self) -> Reply:
        """Return the reply."""
        space, keys = self._space, self._keys
        condition = AllOf([self._condition, *self._filters]) if self._filters else self._condition
        matcher = Matcher(space, self._definition, None if keys is None else keys.__contains__)
        total, found = matcher.find(condition, self._page)
        flat: list[Reply] = [total]
        results: list[Reply] = []
        size = 0
        for key in found:
            space.look(1)
            pairs: list[tuple[Reply, Reply]] = []
            for name, value in self._content(key) if self._has_content else ():
                size += len(name) + len(value)
                space.check_reply(size)
                pairs.append((name, value))
            size += len(key)
            space.check_reply(size)
            words: list[Reply] = [word for pair in pairs for word in pair]
            flat += [key, words] if self._has_content else [key]
            content = {"extra_attributes": MapReply(pairs)} if self._has_content else {}
            results.append(named_fields(id=key, **content, values=[]))
        whole = named_fields(
            attributes=[], format=Status(b"STRING"), results=results, total_results=total, warning=[]
        )
        return ByProtocol(flat, whole)

    def _content(self, key: bytes) -> Iterator[tuple[bytes, bytes]]:
        space, returned = self._space, self._returned
        value = space.collection(key, self._schema.kind)
        assert value is not None
        if value.kind == HASH:
            yield from Hash(space, value).items() if returned is None else self._fields(value, returned)
            return
        document, sorted_by = (
            Document(space, text_of(value), STEPS_MIN // self._page.length),
            self._page.sort_field,
        )
        if returned is None:
            fields = [] if sorted_by is None else [self._schema.fields[sorted_by]]
            returned = {**{field.name: field.identifier for field in fields}, b"$": b"$"}
        for name, path in returned.items():
            space.look(1 + (len(document.text) // 4_096 if path == b"$" else len(path) // 8))
            if path == b"$":
                yield name, document.text
            elif (nodes := document.find(parse_path(path))) and nodes[0].value is not None:
                yield name, _shown(document, nodes[0].value)

    def _fields(self, value: Collection, returned: dict[bytes, bytes]) -> Iterator[tuple[bytes, bytes]]:
        fields = Hash(self._space, value)
        return ((name, found) for name, field in returned.items() if (found := fields.get(field)) is not None)


def _shown(document: Document, value: Any) -> bytes:
    if type(value) is str:
        return value.encode()
    return b"%d" % value if type(value) is bool else document.codec.encode(value)


def named_fields(**fields: Reply) -> MapReply:
    """Return a map whose keys are simple strings."""
    return MapReply([(Status(name.encode()), value) for name, value in fields.items()])
