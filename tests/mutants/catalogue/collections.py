"""Persistence of collections, databases and scripts (rules C1, C2, C4, S4)."""

from mutants.catalogue.mutant import TYPES, fuzzed, mutant, scripted

COLLECTIONS = (
    scripted(
        "a page is modified while a checkpoint holds it",
        "C1",
        "kv/types/test_btree.py::test_frozen_pages_never_change",
        ("kv.store.cached_store:CachedStore.own", "cell.value = page.seal()", "pass"),
    ),
    fuzzed(
        "a copy shares its items with the original until a restart",
        "S4",
        100,
        ("kv.state.keyspace:Keyspace.replace", "value.copy()", "value"),
    ),
    mutant(
        "databases are not part of a checkpoint",
        "C2",
        100,
        ("kv.apply.stored:_Databases.fields", "databases=databases.plain(), ", ""),
        focus=TYPES,
    ),
    mutant(
        "collection ids are reused after a restart",
        "C2",
        100,
        ("kv.apply.stored:_Databases.fields", "births=databases.last_id, ", ""),
        focus=TYPES,
    ),
    mutant(
        "scripts are not part of a checkpoint",
        "C2",
        100,
        ("kv.apply.stored:_Programs.fields", "space.state.scripts.plain()", "()"),
        focus=TYPES,
    ),
    mutant(
        "dropped data stays on disk",
        "C1",
        100,
        ("kv.store.checkpoint:Checkpoint.build", "if self.dropped:", "if False:"),
        focus=TYPES,
    ),
    mutant(
        "a restart forgets which databases were swapped",
        "C4",
        100,
        (
            "kv.apply.stored:_Databases.load",
            "space.databases.load(metadata.databases, metadata.births, metadata.kinds)",
            "pass",
        ),
        focus=TYPES,
    ),
    mutant(
        "each node picks different random members",
        "S4",
        100,
        ("kv.state.keyspace:Keyspace.rng", "Rng(self.index,", "Rng(id(self) % 1000,"),
        focus=TYPES,
    ),
    mutant(
        "page numbers are reused after a restart",
        "C1",
        100,
        (
            "kv.store.pages:Collection.plain",
            "self.collection_id, self.next_number,",
            "self.collection_id, 1,",
        ),
        focus=TYPES,
        first=16,
    ),
)
