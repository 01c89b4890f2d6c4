"""The trees of collections beside Python's own lists and dicts."""

import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.pages import HASH, ITEM_BYTES, LIST, UNKNOWN, Branch, Collection, Leaf, make_branch
from balsadb.kv.store.records import decode_record, encode_record
from balsadb.kv.types.btree import ABSENT, BRANCH_ITEMS, LEAF_ITEMS, Tree
from balsadb.kv.types.sizes import size_of
from kv.conftest import at_level

KEY = b"key"


def machine_and_space():
    machine = at_level(StateMachine({1}))
    return machine, machine._space


def check(space, collection, which=0):
    """Every branch must know its children, and every page must be counted."""
    tree = Tree(space, collection, which)
    pages = 0

    def below(node, low, high):
        nonlocal pages
        if isinstance(node, Leaf):
            assert all(low <= key and (high is None or key < high) for key in node.keys)
            assert node.keys == sorted(node.keys)
            return node.count
        assert isinstance(node, Branch)
        if node.firsts:
            assert node.firsts[0] == b""
        counts = []
        for place, number in enumerate(node.numbers):
            pages += 1
            first = low if place == 0 or not node.firsts else node.firsts[place]
            end = node.firsts[place + 1] if node.firsts and place + 1 < len(node.numbers) else high
            child = space.page(tree._name(number))
            counts.append(below(child, first, end))
            assert counts[-1] > 0, "an empty node must go"
        assert counts == node.counts
        return sum(counts)

    assert below(collection.roots[which], b"", None) == len(tree)
    assert pages == collection.pages == space.databases.pages[0]


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_keyed_tree_is_a_sorted_dict(seed):
    rng = random.Random(seed)
    _, space = machine_and_space()
    space.own(KEY, HASH)
    model: dict[bytes, bytes] = {}
    keys = [b"%d" % rng.randrange(10**9) for _ in range(8_000)]
    for step in range(30_000):
        collection = space.own(KEY, HASH)
        tree = Tree(space, collection)
        key = rng.choice(keys)
        if rng.random() < (0.7 if step < 15_000 else 0.25):
            value = b"v" * rng.choice((1, 10, 100, 3_000))
            assert tree.put(key, value) == model.get(key, ABSENT)
            model[key] = value
        else:
            assert tree.pop(key) == model.pop(key, ABSENT)
        if step % 5_000 == 0:
            check(space, collection)
            ordered = sorted(model)
            assert tree.key_range() == ordered
            for at in range(0, len(ordered), 97):
                assert tree.rank(ordered[at]) == at
                assert tree.at(at) == (ordered[at], model[ordered[at]])
                assert tree.get(ordered[at]) == model[ordered[at]]
    check(space, collection)
    for key in list(model):
        Tree(space, collection).pop(key)
    assert len(tree) == 0
    assert collection.pages == 0
    assert isinstance(collection.roots[0], Leaf)


@pytest.mark.oracle
@pytest.mark.parametrize("seed", range(4))
def test_list_tree_is_a_list(seed):
    rng = random.Random(seed)
    _, space = machine_and_space()
    model: list[bytes] = []
    for step in range(20_000):
        collection = space.own(KEY, LIST)
        tree = Tree(space, collection)
        draw = rng.random()
        if draw < (0.6 if step < 10_000 else 0.3) or not model:
            position = rng.choice((0, len(model), rng.randrange(len(model) + 1)))
            tree.insert(position, b"%d" % step)
            model.insert(position, b"%d" % step)
        elif draw < 0.7:
            position = rng.randrange(len(model))
            assert tree.replace(position, b"new") == model[position]
            model[position] = b"new"
        else:
            position = rng.choice((0, len(model) - 1, rng.randrange(len(model))))
            count = min(200 if rng.random() < 0.002 else 1, len(model) - position)
            tree.remove(position, count)
            del model[position : position + count]
        if step % 4_000 == 0:
            check(space, collection)
            assert collection.pages > 10 or step != 8_000
            assert tree.value_range() == model
            start = rng.randrange(len(model) + 1)
            assert tree.value_range(start, 100) == model[start : start + 100]


@pytest.mark.slow
def test_queue_keeps_its_pages_full_and_few():
    _, space = machine_and_space()
    collection = space.own(KEY, LIST)
    tree = Tree(space, collection)
    for number in range(10_000):
        tree.insert(len(tree), b"%d" % number)
    assert collection.pages <= 10_000 // LEAF_ITEMS + 10_000 // LEAF_ITEMS // BRANCH_ITEMS + 3
    for number in range(20_000):
        tree.insert(len(tree), b"%d" % number)
        tree.remove(0)
    assert len(tree) == 10_000
    assert collection.pages <= 10_000 // LEAF_ITEMS + 10_000 // LEAF_ITEMS // BRANCH_ITEMS + 4
    check(space, collection)


def test_frozen_pages_never_change():
    machine, space = machine_and_space()
    tree = Tree(space, space.own(KEY, HASH))
    for number in range(1_000):
        tree.put(b"%d" % number, b"old")
    checkpoint = machine.store.freeze(machine.freeze().metadata)
    first = machine.store.checkpoints[0]
    before = {name: encode_record(cell.record()) for name, cell in first.changes.items()}
    tree = Tree(space, space.own(KEY, HASH))
    for number in range(0, 2_000, 3):
        tree.put(b"%d" % number, b"new")
    assert {name: encode_record(cell.record()) for name, cell in first.changes.items()} == before
    assert not checkpoint.changes


def test_record_of_a_collection_comes_back():
    _, space = machine_and_space()
    tree = Tree(space, space.own(KEY, HASH))
    for number in range(300):
        tree.put(b"%d" % number, b"value")
    for name, record in space.records.sorted_items():
        again = decode_record(encode_record(record))
        assert encode_record(again) == encode_record(record)
        assert len(again[0]) == len(record[0]), f"{name!r} is measured otherwise when it is read"
        assert isinstance(again[0], Collection | Leaf | Branch)


def small_pages(monkeypatch):
    monkeypatch.setattr("balsadb.kv.types.btree.LEAF_ITEMS", 4)
    monkeypatch.setattr("balsadb.kv.types.btree.BRANCH_ITEMS", 4)


@pytest.mark.parametrize("kind", [HASH, LIST])
def test_extending_gives_the_pages_steps_and_effects_of_single_inserts(kind):
    rng = random.Random(1)
    values = [b"v" * rng.choice([1] * 200 + [3_000, 20_000]) for _ in range(9_000)]
    keys = [b"%05d" % number for number in range(len(values))] if kind == HASH else []
    found = []
    for at_once in (True, False):
        machine, space = machine_and_space()
        space.features.set_level(4)
        tree = Tree(space, space.own(KEY, kind))
        if at_once:
            tree.extend(keys[:70], values[:70])
            tree.extend(keys[70:], values[70:])
        for at, value in enumerate([] if at_once else values):
            tree.put(keys[at], value) if keys else tree.insert(at, value)
        found.append((machine.digest(), space.looked, space.checksum_input))
    assert found[0] == found[1]


@pytest.mark.slow
@pytest.mark.patches
@pytest.mark.parametrize("kind", [HASH, LIST])
@pytest.mark.parametrize("value_bytes", [1, 7_000])
def test_ranges_of_any_length_are_removed(kind, value_bytes, monkeypatch):
    small_pages(monkeypatch)
    rng = random.Random(2)
    for _ in range(4):
        _, space = machine_and_space()
        space.features.set_level(4)
        collection = space.own(KEY, kind)
        tree = Tree(space, collection)
        model = [b"%04d" % number + bytes(value_bytes) for number in range(400)]
        tree.extend([value[:4] for value in model] if kind == HASH else [], model)
        while model:
            position = rng.choice((0, rng.randrange(len(model))))
            count = rng.choice((len(model) - position, rng.randint(1, len(model) - position)))
            tree.remove(position, count)
            del model[position : position + count]
            check(space, collection)
            assert tree.value_range() == model
            size = len(model) * (ITEM_BYTES + 4 + value_bytes + (4 if kind == HASH else 0))
            is_exact = value_bytes == 1 and collection.pages
            assert collection.item_bytes in ((size,) if is_exact else (size, UNKNOWN))
            if isinstance(root := collection.roots[0], Branch):
                assert root.size == make_branch(root.numbers, root.firsts, root.counts).size


@pytest.mark.patches
def test_a_long_removal_does_not_read_the_leaves_that_it_drops(pages_read):
    _, space = machine_and_space()
    space.features.set_level(4)
    collection = space.own(KEY, LIST)
    tree = Tree(space, collection)
    tree.extend([], [b"%d" % number for number in range(30_000)])
    pages_read.clear()
    tree.remove(10, 29_000)
    assert len(pages_read) < 20
    assert tree.value_range(9, 2) == [b"9", b"29010"]
    assert size_of(space, collection, 64) == pytest.approx(1_000 * (ITEM_BYTES + 5), rel=0.1)
    check(space, collection)
