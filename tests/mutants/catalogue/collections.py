"""Types, databases and scripts on their way to the disk and back (rules C1, C2 and S4)."""

from mutants.catalogue.mutant import TYPES, mutant, scripted

COLLECTIONS = (
    scripted(
        "a split loses an element",
        "S4",
        "kv/types/test_btree.py::test_list_tree_is_a_list",
        (
            "kv.types.btree:_halves",
            "left = make_leaf(keys[:middle], values[:middle])",
            "left = make_leaf(keys[: middle - 1], values[: middle - 1])",
        ),
    ),
    scripted(
        "a branch counts elements that were taken away",
        "S4",
        "kv/commands/test_element_costs.py::test_a_list_is_counted_right_after_many_elements_went_at_once",
        ("kv.types.btree:Tree._cut_out", "counts[place] -= count", "counts[place] -= 1"),
    ),
    scripted(
        "a field that has expired still counts",
        "S6",
        "kv/commands/test_field_expiry.py",
        ("kv.types.hashes:Hash.__len__", "return len(self.tree) - due", "return len(self.tree)"),
    ),
    scripted(
        "a move that is refused loses its element",
        "S5",
        "kv/commands/test_refused_commands.py::test_a_command_that_meets_a_limit_changes_nothing",
        (
            "kv.commands.lists:move",
            "space.check_room(destination, size)",
            "pass",
        ),
    ),
    scripted(
        "a page that a checkpoint holds changes under it",
        "C1",
        "kv/types/test_btree.py::test_frozen_pages_never_change",
        ("kv.store.cached_store:CachedStore.own", "cell.value = page.seal()", "pass"),
    ),
    scripted(
        "a patch counts although its page was written later",
        "C1",
        "kv/store/test_patches.py::test_pages_come_back_from_the_disk_as_they_are_in_memory",
        ("kv.store.patches:_patched", "patch[INDEX] <= record[INDEX]", "False"),
    ),
    scripted(
        "a copy of a page is written as a patch of nothing",
        "C1",
        "kv/store/test_patches.py::test_pages_come_back_from_the_disk_as_they_are_in_memory",
        ("kv.store.database_view:RecordSpace.write_page", "page.patchable = False", "pass"),
    ),
    scripted(
        "a patch loses the edits from before a start",
        "C1",
        "kv/store/test_patches.py::test_pages_come_back_from_the_disk_as_they_are_in_memory",
        ("kv.store.pages:Leaf.take_patch", "patch[len(_ARRAY) + 2 :], len(edits)", 'b"", 0'),
    ),
    scripted(
        "a branch that has lost a child is written as its counts",
        "C1",
        "kv/store/test_patches.py::test_pages_come_back_from_the_disk_as_they_are_in_memory",
        ("kv.types.btree:Tree._prune", "branch.patchable = False", "pass"),
    ),
    scripted(
        "a patch stays when its page goes",
        "C1",
        "kv/store/test_patches.py::test_pages_come_back_from_the_disk_as_they_are_in_memory",
        ("kv.store.checkpoint:Checkpoint.build", "if is_page(key):", "if False:"),
    ),
    mutant(
        "a copy shares its items with the original until the next start",
        "S4",
        100,
        ("kv.state.keyspace:Keyspace.replace", "value = value.copy()  # another key may hold it", "pass"),
        focus=TYPES,
        first=57,
    ),
    mutant(
        "databases are not part of a checkpoint",
        "C2",
        100,
        ("kv.apply.machine:StateMachine._metadata", "databases.plain() if level else ()", "()"),
        focus=TYPES,
    ),
    mutant(
        "collections get the names of others after a start",
        "C2",
        100,
        ("kv.apply.machine:StateMachine._metadata", "databases.last_id if level else 0", "0"),
        focus=TYPES,
    ),
    mutant(
        "scripts are not part of a checkpoint",
        "C2",
        100,
        ("kv.apply.machine:StateMachine._metadata", "self._space.scripts.plain()", "()"),
        focus=TYPES,
    ),
    mutant(
        "what was dropped stays on the disk",
        "C1",
        100,
        ("kv.store.checkpoint:Checkpoint.build", "if self.dropped:", "if False:"),
        focus=TYPES,
    ),
    mutant(
        "a start forgets which databases were exchanged",
        "C4",
        100,
        (
            "kv.apply.machine:StateMachine._load",
            "self._space.databases.load(metadata.databases, metadata.births, metadata.kinds)",
            "pass",
        ),
        focus=TYPES,
    ),
    mutant(
        "each node draws members by its own chance",
        "S4",
        100,
        ("kv.state.keyspace:Keyspace.rng", "Rng(self.index,", "Rng(id(self) % 1000,"),
        focus=TYPES,
    ),
    mutant(
        "the number of a page comes again after a start",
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
    scripted(
        "a node that was sent a state names no databases in the log",
        "C4",
        "replica/test_snapshots.py",
        ("replica.executor:Executor.install", "self._levels.follow_log()", "pass"),
    ),
    scripted(
        "a new kind of command does not wait until all members know it",
        "S4",
        "replica/test_proposals.py",
        (
            "replica.replica:Replica._dispatch",
            "if self.machine.level < NEWEST and self._levels.is_early(request):",
            "if False:",
        ),
    ),
)
