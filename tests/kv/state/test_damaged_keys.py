"""Collections to which COPY has given the same id, before and after the rise to feature level 7."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.state.faults import EntryFailed
from kv.conftest import Fed
from tiers import few

KINDS = ("list", "set", "hash", "zset", "stream")


class Keys:
    """Collections of one type, and the elements that each should have."""

    def __init__(self, kind: str, level: int = 6) -> None:
        self.kind = kind
        self.fed = Fed(level)
        self.model: dict[str, list[str]] = {}
        self._count = 100_000

    def grow(self, key: str, count: int) -> None:
        names = [f"{self._count + n + 1}-0" for n in range(count)]
        self._count += count
        add = {"list": "RPUSH {} {}", "set": "SADD {} {}", "hash": "HSET {} {} v", "zset": "ZADD {} 1 {}"}
        self.fed.batch(*[add.get(self.kind, "XADD {} {} f v").format(key, name) for name in names])
        self.model.setdefault(key, []).extend(names)

    def shrink(self, key: str, left: int) -> None:
        gone, self.model[key] = self.model[key][:-left], self.model[key][-left:]
        remove = {"list": "LPOP {}", "set": "SREM {} {}", "hash": "HDEL {} {}", "zset": "ZREM {} {}"}
        self.fed.batch(*[remove.get(self.kind, "XDEL {} {}").format(key, name) for name in gone])

    def twins(self) -> Keys:
        self.grow("a", 200)
        self.shrink("a", 1)
        while self.fed.machine.statistics.page_count:
            self.grow("a", 70)
            self.shrink("a", 1)
        assert self.fed.do("COPY a b") == 1
        self.model["b"] = list(self.model["a"])
        return self

    def delete(self, key: str) -> None:
        assert self.fed.do(f"DEL {key}") == 1
        del self.model[key]

    def finish(self) -> None:
        self.fed.do([RAISE_LEVEL, b"%d" % 7])
        assert self.fed.machine.level == 7

    def restart(self) -> None:
        metadata = self.fed.checkpoint()
        self.fed.machine = StateMachine([1, 2, 3], self.fed.machine.store.base, metadata)

    def read(self, key: str):
        read = {"list": "LRANGE {} 0 -1", "set": "SMEMBERS {}", "hash": "HKEYS {}", "zset": "ZRANGE {} 0 -1"}
        reply = self.fed.read(read.get(self.kind, "XRANGE {} - +").format(key))
        if isinstance(reply, str):
            return reply
        names = [one[0] if self.kind == "stream" else one for one in reply]
        return sorted(name.decode() for name in names)

    def named(self) -> set[str]:
        return {flaw.key.decode() for flaw in self.fed.machine.statistics.flaws() if flaw.key is not None}

    def assert_sound(self) -> None:
        for _ in range(2):
            assert self.fed.machine.statistics.flaws() == []
            assert {key: self.read(key) for key in self.model} == self.model
            assert self.fed.read("DBSIZE") == len(self.model)
            self.restart()


def is_refused(reply, key: str) -> bool:
    return isinstance(reply, str) and f"the key '{key}' is damaged" in reply


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("level", [6, 7])
def test_a_copy_of_a_shrunken_collection_grows_independently(kind, level):
    keys = Keys(kind, level).twins()
    keys.grow("a", 200)
    if level < 7:
        keys.finish()
    keys.grow("b", 300)
    keys.assert_sound()
    keys.delete("a")
    keys.assert_sound()


def test_a_copy_that_replaces_its_source_frees_the_pages():
    keys = Keys("list", 7).twins()
    keys.grow("a", 200)
    assert keys.fed.do("RENAME b a") == "+OK"
    keys.model = {"a": keys.model["b"]}
    keys.assert_sound()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("deleted", ["a", "b"])
def test_keys_with_one_id_and_different_pages_never_collide(kind, deleted):
    keys = Keys(kind).twins()
    keys.grow("a", 400)
    keys.shrink("a", 1)
    keys.grow("a", 200)
    keys.grow("b", 100)
    keys.finish()
    keys.grow("b", 900)
    keys.grow("a", 900)
    keys.assert_sound()
    keys.delete(deleted)
    keys.assert_sound()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("order", ["ab", "ba"])
@pytest.mark.parametrize("size", [300, 500])
def test_collided_keys_are_named_and_can_be_deleted(kind, order, size):
    keys = Keys(kind).twins()
    keys.grow("sound", 200)
    keys.grow("a", 300)
    keys.grow("b", size)
    assert is_refused(keys.read("a"), "a")
    keys.finish()
    assert keys.named() == {"a", "b"}
    assert is_refused(keys.read("a"), "a")
    assert is_refused(keys.fed.do("COPY a c"), "a")
    keys.delete(order[0])
    if order[0] == "a":
        keys.assert_sound()  # the last writer has all its pages
    else:
        assert is_refused(keys.read("a"), "a")
    keys.delete(order[1])
    keys.assert_sound()


def test_a_move_into_a_damaged_list_loses_no_element():
    keys = Keys("list").twins()
    keys.grow("sound", 1)
    keys.grow("a", 300)
    keys.grow("b", 300)
    keys.finish()
    assert is_refused(keys.fed.do("LMOVE sound a LEFT RIGHT"), "a")
    assert keys.read("sound") == keys.model["sound"]


def test_damage_in_the_middle_is_named_by_a_read_and_undoes_a_write():
    keys = Keys("set").twins()
    keys.grow("a", 300)
    keys.grow("b", 300)
    keys.fed.do(f"SREM a {keys.model['b'][150]}")
    keys.fed.do("SADD b 0")
    [root] = keys.fed.data()[b"b"][0].roots
    keys.fed.machine.store.remove(root.names[2])
    keys.finish()
    assert is_refused(keys.read("b"), "b")
    assert is_refused(keys.fed.read([b"EVAL_RO", b"return redis.call('SMEMBERS', 'b')", b"1", b"b"]), "b")
    with pytest.raises(EntryFailed):
        keys.fed.do("SUNIONSTORE c b")


@pytest.mark.parametrize("is_written", [False, True])
def test_deleting_the_survivor_corrects_the_number_of_records(is_written):
    keys = Keys("list").twins()
    keys.grow("a", 200)
    keys.grow("b", 900)
    keys.delete("a")
    if is_written:
        keys.restart()
    keys.finish()
    assert keys.named() == {"b"}
    keys.delete("b")
    keys.assert_sound()


def test_a_negative_number_of_records_is_reported_and_deleting_any_damaged_key_corrects_it():
    keys = Keys("list").twins()
    keys.fed.batch("COPY a c", "COPY a d")
    keys.model |= {key: list(keys.model["a"]) for key in "cd"}
    for key in "abcd":
        keys.grow(key, 900)
    for key in "abc":
        keys.delete(key)
    keys.restart()
    keys.finish()
    assert keys.fed.machine.store.key_count.estimate < 0
    assert keys.fed.machine.statistics.keys_by_database[0] == keys.fed.read("DBSIZE") == 0
    assert keys.named() == {"d"}
    keys.delete("d")
    keys.assert_sound()


def test_logged_commands_below_level_7_use_damaged_keys_as_the_last_release_does():
    keys = Keys("list").twins()
    keys.grow("a", 300)
    keys.grow("b", 300)
    assert keys.fed.do("RPOP a") == keys.model["b"][-1].encode()


@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(40), 5))
def test_what_the_check_does_not_name_stays_sound(seed):
    draw = random.Random(seed)
    keys = Keys(KINDS[seed % len(KINDS)]).twins()

    def change(among: list[str]) -> None:
        key = draw.choice(among)
        if draw.random() < 0.6:
            keys.grow(key, draw.choice([10, 100, 400]))
        else:
            keys.shrink(key, draw.choice([1, 100]))

    for _ in range(draw.randrange(1, 7)):
        if not keys.named():
            change(["a", "b"])
    keys.finish()
    for key in draw.sample(sorted(keys.named()), len(keys.named())):
        keys.read(key)
        keys.delete(key)
    keys.grow("c", 100)
    for _ in range(8):
        change(list(keys.model))
    keys.assert_sound()
