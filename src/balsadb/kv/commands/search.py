"""The FT commands: secondary indexes on hashes and JSON documents (`kv.search`)."""

from __future__ import annotations

from functools import partial
from itertools import chain
from typing import Final

from msgspec.structs import replace

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.spec import Handler
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.search.arguments import Arguments, search_error, unsupported
from balsadb.kv.search.indexes import catalog
from balsadb.kv.search.indexes.catalog import Definition
from balsadb.kv.search.indexes.index import Index, create_index
from balsadb.kv.search.indexes.schema import parse_schema, with_fields
from balsadb.kv.search.indexes.upkeep import backfill, keys_from, stored_document, update_indexes
from balsadb.kv.search.indexes.words.tokenizers import UNICODE
from balsadb.kv.search.queries.options import check_unlogged
from balsadb.kv.search.replies.aggregation.cursors import delete_cursor, read_cursor
from balsadb.kv.search.replies.aggregation.pipeline import Aggregation
from balsadb.kv.search.replies.description import describe
from balsadb.kv.search.replies.results import Search
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.steps import Step
from balsadb.protocol.errors import NO_KEY_PERMISSION, SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import OK, ErrorReply, Reply, SetReply

_search = Family("search", level=5)

_EXISTS: Final = ErrorReply(b"ERR Index already exists")
_ALIAS_EXISTS: Final = ErrorReply(b"ERR Alias already exists")
_NO_ALIAS: Final = ErrorReply(b"ERR Alias does not exist")
_IN_STACK: Final = {
    _EXISTS.text: ErrorReply(b"Index already exists"),
    _ALIAS_EXISTS.text: ErrorReply(b"Alias already exists"),
    _NO_ALIAS.text: ErrorReply(b"Alias does not exist"),
}
"""Programs compare these as whole texts, and most clients do not remove a leading ERR."""
_NOTHING_TO_DROP: Final = ErrorReply(b"Unknown index name")
_IS_SPREAD: Final = ErrorReply(b"ERR a database that is spread over shards can't have a search index")
_FIRST_STEP_SIZE: Final = 4
"""So that an index of a few dozen short documents is finished when its command returns."""
_FIELDS: Final = "field [AS name] TEXT | TAG | NUMERIC | GEO | VECTOR"


def _declare(name: str, arity: int, flags: str, syntax: str, handler: Handler, categories: str = "") -> None:
    summary = handler.__doc__ or ""
    run = partial(_run, handler)
    _search.command(name, arity, "1.0.0", flags, "", syntax, summary, handler=run, categories=categories)


def _run(handler: Handler, space: Keyspace, argv: list[bytes]) -> Reply:
    if space.databases.stale is not None and not space.is_reader:
        update_indexes(space)  # for the earlier commands of a transaction or script
    return handler(space, argv)


def _worded(space: Keyspace, error: ErrorReply) -> ErrorReply:
    return _IN_STACK[error.text] if space.features.stack_replies else error


def _change(space: Keyspace, old: Definition | None, new: Definition | None) -> None:
    """Add, replace or remove a definition. An index with another schema is rebuilt."""
    indexes = list(catalog.definitions(space))
    at = len(indexes) if old is None else indexes.index(old)
    indexes[at : at + 1] = [] if new is None else [new]
    if new is not None and (old is None or old.schema != new.schema):
        # The counts of FT.INFO would tell what hidden keys hold.
        if space.caller is not None and not all(map(space.caller.reads_prefix, new.schema.prefixes)):
            raise CommandFailed(NO_KEY_PERMISSION)
        if old is None:
            catalog.check_overlap(space, new.schema)
    catalog.check_room(space, indexes)
    if old is None or new is None or old.schema != new.schema:
        tokenizer = UNICODE if old is None else Index(space, old).tokenizer
        if old is not None:
            Index(space, old).drop()
            space.state.search_cache.forget_index(old.id)
        if new is not None:
            indexes[at] = replace(new, id=create_index(space, new.schema, tokenizer))
            backfill(space, indexes[at], Step(space.features, _FIRST_STEP_SIZE))
    catalog.store(space, indexes)


def _create(space: Keyspace, argv: list[bytes]) -> Reply:
    """Create an index on the hashes or JSON documents whose keys have some prefixes."""
    schema = parse_schema(Arguments(argv[2:]), space.features.text_segments)
    if space.state.shards.slots[space.database] is not None:
        return _IS_SPREAD
    if catalog.find(space, argv[1]) is not None:
        return _worded(space, _EXISTS)
    _change(space, None, Definition(argv[1], 0, schema))
    return OK


def _alter(space: Keyspace, argv: list[bytes]) -> Reply:
    """Add fields to an index, which is then rebuilt."""
    definition, words = catalog.named(space, argv[1]), Arguments(argv[2:])
    if space.features.stack_replies and (option := words.take(b"SKIPINITIALSCAN")):
        raise unsupported(option)
    if not (words.take(b"SCHEMA") and words.take(b"ADD")):
        return SYNTAX_ERROR
    _change(space, definition, replace(definition, schema=with_fields(definition.schema, words)))
    return OK


def _drop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Delete an index, and with DD its documents."""
    if space.features.stack_replies and catalog.find(space, argv[1]) is None:
        return _NOTHING_TO_DROP
    definition, words = catalog.named(space, argv[1]), Arguments(argv[2:])
    deletes = words.take(b"DD", b"") == b"DD"
    if words:
        return SYNTAX_ERROR
    keys = _documents(space, definition) if deletes else []
    size = 0
    for key in keys:
        space.meter.add(1)
        size += len(key)
        if space.caller is not None and not space.caller.may_use(key, True):
            return NO_KEY_PERMISSION
    space.spend(size)
    _change(space, definition, None)
    for key in keys:
        if space.drop(key):
            space.notify(events.GENERIC, b"del", key)
    return OK


def _documents(space: Keyspace, definition: Definition) -> list[bytes]:
    index, schema = Index(space, definition), definition.schema
    rest = () if index.unindexed is None else keys_from(space, schema, index.unindexed)
    keys: list[bytes] = []
    for key in chain(index.keys(), (key for key in rest if stored_document(space, key, schema))):
        keys.append(key)
        space.check_items(len(keys), b"FT.DROPINDEX DD", b"UNLINK")
    return keys


def _add_alias(space: Keyspace, argv: list[bytes]) -> Reply:
    """Give an index another name."""
    if catalog.find(space, argv[1]) is not None:
        return _worded(space, _ALIAS_EXISTS)
    return _update_alias(space, argv)


def _update_alias(space: Keyspace, argv: list[bytes]) -> Reply:
    """Give an index another name, which any other index loses."""
    alias, target = argv[1], catalog.named(space, argv[2])
    indexes = list(catalog.definitions(space))
    for at, one in enumerate(indexes):
        if one.name == alias:
            raise search_error(b"ERR the alias '%b' is the name of an index", alias)
        others = tuple(other for other in one.aliases if other != alias)
        indexes[at] = replace(one, aliases=others + (alias,) * (one.id == target.id))
    catalog.check_room(space, indexes)
    catalog.store(space, indexes)
    return OK


def _delete_alias(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove an alias."""
    holder = catalog.find(space, argv[1])
    if holder is None or argv[1] not in holder.aliases:
        return _worded(space, _NO_ALIAS)
    _change(space, holder, replace(holder, aliases=tuple(one for one in holder.aliases if one != argv[1])))
    return OK


def _list(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the names of the database's indexes."""
    return SetReply([one.name for one in catalog.definitions(space)])


def _find(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return how many documents match a query, and a page of them."""
    return Search(space, _index(space, argv[1]), Arguments(argv[2:])).run()


def _aggregate(space: Keyspace, argv: list[bytes]) -> Reply:
    """Group, transform, filter and sort the documents that match a query."""
    return Aggregation(space, _index(space, argv[1]), Arguments(argv[2:])).run()


def _cursor(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the next page of an aggregation, or free the rest."""
    check_unlogged(space, b"FT.CURSOR")
    words = Arguments(argv[1:])
    action, index, number = words.option(), catalog.named(space, words.word()).id, words.count()
    count = words.count() if action == b"READ" and words.take(b"COUNT") else 0
    if words.take(b"MAXIDLE"):  # redis-py repeats it
        words.count()
    if words or action not in (b"READ", b"DEL"):
        return SYNTAX_ERROR
    return (
        read_cursor(space, index, number, count) if action == b"READ" else delete_cursor(space, index, number)
    )


def _info(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return an index's definition, size and progress."""
    definition = catalog.named(space, argv[1])
    return describe(space, definition.name, Index(space, definition))


def _index(space: Keyspace, name: bytes) -> Index:
    return Index(space, catalog.named(space, name))


_CREATE: Final = (
    f"index [ON HASH | ON JSON] [PREFIX count prefix [prefix ...]] SCHEMA {_FIELDS} [{_FIELDS} ...]"
)
_SEARCH: Final = (
    "index query [NOCONTENT] [RETURN count field [field ...]] [SORTBY field [ASC | DESC]] "
    "[LIMIT offset count] [WITHSCORES] [PARAMS count name value [name value ...]]"
)
_AGGREGATE: Final = (
    "index query [LOAD count field [field ...]] [GROUPBY count property [property ...] "
    "[REDUCE function count argument [argument ...] [AS name]]] [APPLY expression AS name] "
    "[FILTER expression] [SORTBY count property [ASC | DESC] [MAX count]] [LIMIT offset count] "
    "[WITHCURSOR [COUNT count]]"
)
_declare("FT.CREATE", -5, "write denyoom", _CREATE, _create)
_declare("FT.ALTER", -6, "write denyoom", f"index SCHEMA ADD {_FIELDS} [{_FIELDS} ...]", _alter)
_declare("FT.DROPINDEX", -2, "write", "index [DD]", _drop, "dangerous")
_declare("FT.ALIASADD", 3, "write denyoom", "alias index", _add_alias)
_declare("FT.ALIASUPDATE", 3, "write denyoom", "alias index", _update_alias)
_declare("FT.ALIASDEL", 2, "write", "alias", _delete_alias)
_declare("FT._LIST", 1, "readonly", "", _list)
_declare("FT.INFO", 2, "readonly", "index", _info)
_declare("FT.SEARCH", -3, "readonly", _SEARCH, _find)
_declare("FT.AGGREGATE", -3, "readonly", _AGGREGATE, _aggregate)
_declare("FT.CURSOR", -4, "readonly", "READ index cursor [COUNT count] | DEL index cursor", _cursor)

COMMANDS: Final = _search.commands
