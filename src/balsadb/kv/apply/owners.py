"""Checks that nothing is stored without an owner, in a state whose pages are sound (`kv.store.structure`).

Sessions and the parts of large requests need no check: a node loads all of them, and each ends on a timeout.
"""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.apply.pruning import may_be_stale, needed_times
from balsadb.kv.protocol.scores import score_prefix
from balsadb.kv.search.indexes.catalog import definitions
from balsadb.kv.search.indexes.owners import index_problems
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.steps import Step
from balsadb.kv.store.expiry_index import split_expiry_entry
from balsadb.kv.store.key_encoding import generation_of, is_key, key_of
from balsadb.kv.store.pages import SORTED_SET, STREAM, Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.store.structure import Flaw
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import DEADLINES, FIELDS, field_deadline, has_deadlines
from balsadb.kv.types.sorted_sets import SortedSet
from balsadb.kv.types.streams import Group, Stream
from balsadb.kv.types.tree_checks import all_items, all_keys, differ


def check_owners(space: Keyspace) -> list[Flaw]:
    """Return a flaw for all that belongs neither to live data nor to a background job that will delete it."""
    store, databases, selected = space.store, space.databases, space.database
    flaws: list[Flaw] = []
    for name, record in store.sorted_items():
        value, database = record[VALUE], databases.find(generation_of(name))
        if isinstance(value, Collection) and database is not None:
            space.select(database)
            if is_key(name):
                flaws += [Flaw(database, key_of(name), problem) for problem in _key_problems(space, value)]
            else:
                flaws += [Flaw(database, None, f"a search index: {one}") for one in _of_index(space, value)]
    space.select(selected)
    if orphans := store.base.count_orphans():
        flaws.append(Flaw(None, None, f"{orphans} large values or patches have no record"))
    # TTLs that blind writes have ended are counted by now, since the records were.
    is_pending = databases.unpruned is not None or databases.unmeasured is not None
    if not (is_pending or may_be_stale(databases, store)) and (stale := count_stale_entries(space)):
        flaws.append(Flaw(None, None, f"{stale} expiry index entries are stale, and no pass will prune them"))
    return flaws


def count_stale_entries(space: Keyspace) -> int:
    """Return how many expiry index entries have no key, or field of a hash, that expires then or later."""
    count, selected, step = 0, space.database, Step(space.features)
    for entry in space.store.deadlines:
        entry_ms, names = split_expiry_entry(entry)
        count += not any(ms >= entry_ms for name in names for ms in needed_times(space, name, step))
        space.store.cache.trim()
    space.select(selected)
    return count


def _of_index(space: Keyspace, root: Collection) -> Iterator[str]:
    definition = next((one for one in definitions(space) if one.id == root.collection_id), None)
    return iter(["it has no definition"]) if definition is None else index_problems(space, definition, root)


def _key_problems(space: Keyspace, value: Collection) -> Iterator[str]:
    if has_deadlines(value):
        times = ((field_deadline(stored), field) for field, stored in all_items(Tree(space, value, FIELDS)))
        if differ((ms.to_bytes(8) + f for ms, f in times if ms), all_keys(Tree(space, value, DEADLINES))):
            yield "its expiry times differ from its fields"
    elif value.kind == SORTED_SET:
        trees = SortedSet(space, value)
        if differ(
            (score_prefix(s) + member for member, s in all_items(trees.members)), all_keys(trees.ranks)
        ):
            yield "its ranks differ from its members"
    elif value.kind == STREAM:
        yield from _stream_problems(Stream(space, value), value)


def _stream_problems(stream: Stream, value: Collection) -> Iterator[str]:
    trees = [stream.entries]
    for group in stream.groups:
        trees += [group.pending, group.by_consumer]
        if _has_stray_pending(group):
            yield "a group's pending entries differ from those of its consumers"
    if stream.idempotence is not None:
        ids, order = stream.producer_trees()
        trees += [ids, order]
        twice = (token for token in all_keys(ids) for _ in range(2))
        if differ(twice, (token for _, token in all_items(order))):
            yield "the two lists of its producers' messages differ"
    if sum(len(tree) for tree in trees) != sum(root.count for root in value.roots):
        yield "it has pending entries of no group"


def _has_stray_pending(group: Group) -> bool:
    owners = (one.name for one in group.busy_consumers for _ in range(one.pending_count))
    indexed = (len(stored[0]).to_bytes(4) + stored[0] + id for id, stored in all_items(group.pending))
    return differ(owners, (stored[0] for _, stored in all_items(group.pending))) or differ(
        indexed, all_keys(group.by_consumer)
    )
