"""Streams and their groups, where Redis' own tests look closely."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.streams.entries import find
from balsadb.kv.store.pages import decode_page
from balsadb.kv.types import streams
from kv.conftest import Fed

INVALID = "-ERR Invalid stream ID specified as stream command argument"


def fill(fed, key, count):
    for number in range(1, count + 1):
        fed.do(f"XADD {key} {number}-0 f v")


def described(fed, key="s", group=0):
    """Return what XINFO STREAM FULL says of a group."""
    return fed.read(f"XINFO STREAM {key} FULL")[b"groups"][group]


@pytest.mark.parametrize(
    ("words", "left"),
    [
        ("MAXLEN ~ 230", 250),
        ("MAXLEN ~ 200", 250),
        ("MAXLEN ~ 0 LIMIT 99", 350),
        ("MAXLEN ~ 0 LIMIT 250", 150),
        ("MAXLEN ~ 0", 0),
        ("MAXLEN 230", 230),
        ("MAXLEN = 230", 230),
        ("MINID ~ 160", 250),
        ("MINID 160", 191),
    ],
)
def test_about_right_means_whole_nodes_of_100_entries(fed, words, left):
    fill(fed, "s", 350)
    assert fed.do(f"XTRIM s {words}") == 350 - left
    assert fed.read("XLEN s") == left


def test_an_exact_trimming_leaves_a_part_of_a_node(fed):
    fill(fed, "s", 350)
    fed.do("XTRIM s MAXLEN 230")
    assert fed.do("XTRIM s MAXLEN ~ 210") == 0
    assert fed.do("XTRIM s MAXLEN ~ 200") == 0
    assert fed.do("XTRIM s MAXLEN ~ 150") == 80


def test_xadd_trims_behind_the_new_entry(fed):
    fill(fed, "s", 3)
    fed.do("XADD s MAXLEN ~ 0 LIMIT 1 4-0 f v")
    assert fed.read("XLEN s") == 4
    fed.do("XADD s MAXLEN 2 5-0 f v")
    assert fed.read("XLEN s") == 2
    fed.do("XADD s MINID 9 6-0 f v")
    assert fed.read("XLEN s") == 0


@pytest.mark.parametrize(
    ("words", "reply"),
    [
        ("MAXLEN 1 LIMIT 3", "-ERR syntax error, LIMIT cannot be used without the special ~ option"),
        ("LIMIT 3", "-ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"),
        (
            "MAXLEN 1 MINID 2",
            "-ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
        ),
        ("MAXLEN -1", "-ERR The MAXLEN argument must be >= 0."),
        ("MAXLEN ~ 1 LIMIT -1", "-ERR The LIMIT argument must be >= 0."),
    ],
)
def test_what_does_not_go_together_is_refused(fed, words, reply):
    fill(fed, "s", 2)
    assert fed.do(f"XTRIM s {words}") == reply
    assert fed.read("XLEN s") == 2


def test_a_group_can_be_set_back_to_the_beginning(fed):
    fill(fed, "s", 3)
    fed.do("XGROUP CREATE s g $")
    assert fed.do("XGROUP SETID s g -") == "+OK"
    assert len(fed.do("XREADGROUP GROUP g c STREAMS s >").pairs[0][1]) == 3
    assert fed.do("XGROUP CREATE s other -") == INVALID


def test_a_group_counts_what_it_has_read_as_far_as_that_is_known(fed):
    fill(fed, "s", 5)
    fed.do("XDEL s 3-0")
    fed.do("XGROUP CREATE s g 0")
    seen = []
    for _ in range(4):
        fed.do("XREADGROUP GROUP g c COUNT 1 STREAMS s >")
        group = described(fed)
        seen.append((group[b"entries-read"], group[b"lag"]))
    assert seen == [(None, None), (None, None), (None, None), (5, 0)]
    fed.do("XADD s 6-0 f v")
    assert described(fed)[b"lag"] == 1


def test_trimming_leaves_no_gap(fed):
    fill(fed, "s", 5)
    fed.do("XGROUP CREATE s g 0")
    fed.do("XTRIM s MAXLEN 2")
    assert fed.read("XINFO STREAM s")[b"max-deleted-entry-id"] == b"0-0"
    assert described(fed)[b"lag"] == 2


def test_a_consumer_that_gets_nothing_is_seen_and_not_active(fed):
    fed.do("XGROUP CREATE s g $ MKSTREAM")
    for _ in range(2):
        fed.do("XREADGROUP GROUP g ann STREAMS s >")
        fed.do("SET other 1")
        [ann] = fed.read("XINFO CONSUMERS s g")
        assert (ann[b"name"], ann[b"idle"], ann[b"inactive"]) == (b"ann", 1000, -1)


def test_a_consumer_that_gets_nothing_changes_nothing_for_watchers(fed):
    fed.do("XGROUP CREATE s g $ MKSTREAM")
    before = fed.read("RAFT.VERSIONS s")
    fed.do("XREADGROUP GROUP g ann STREAMS s >")
    assert fed.read("RAFT.VERSIONS s") == before


def test_xinfo_full_tells_what_is_pending_for_which_consumer(fed):
    fill(fed, "s", 3)
    fed.do("XGROUP CREATE s g 0")
    fed.do("XREADGROUP GROUP g bob COUNT 1 STREAMS s >")
    fed.do("XREADGROUP GROUP g ann COUNT 1 STREAMS s >")
    group = described(fed)
    assert [line[:2] for line in group[b"pending"]] == [[b"1-0", b"bob"], [b"2-0", b"ann"]]
    assert [who[b"name"] for who in group[b"consumers"]] == [b"ann", b"bob"]
    assert group[b"consumers"][0][b"pending"][0][0] == b"2-0"
    assert group[b"pel-count"] == 2


def test_xsetid_stays_behind_what_was_deleted(fed):
    fill(fed, "s", 3)
    fed.do("XDEL s 3-0")
    assert "smaller than current max_deleted_entry_id" in fed.do("XSETID s 2-0")
    assert fed.do("XSETID s 9-0 ENTRIESADDED -1") == "-ERR entries_added must be positive"


def test_what_only_xreadgroup_takes_is_named(fed):
    for option in ("GROUP g c", "NOACK"):
        name = option.split()[0]
        refusal = f"-ERR The {name} option is only supported by XREADGROUP. You called XREAD instead."
        assert fed.read(f"XREAD {option} STREAMS s 0") == refusal
    assert fed.do("XREADGROUP COUNT 1 NOACK STREAMS s >") == "-ERR Missing GROUP option for XREADGROUP"


def test_memory_usage_is_that_of_the_stream_as_it_is_read_from_disk(fed):
    """A script can act on it, so a node that has restarted must tell the same."""
    fill(fed, "s", 5)
    fed.do("XGROUP CREATE s g 0")
    sizes = set()
    for command in (
        "XREADGROUP GROUP g ann COUNT 2 STREAMS s >",
        "XREADGROUP GROUP g bob STREAMS s 0",
        "XGROUP CREATECONSUMER s g carla",
        "XCLAIM s g dmitri 0 1-0",
        "XAUTOCLAIM s g elisabeth 0 0",
        "XGROUP DELCONSUMER s g ann",
        "XGROUP DELCONSUMER s g elisabeth",
        "XGROUP DESTROY s g",
    ):
        fed.do(command)
        [stream] = [record[0] for record in fed.data().values()]
        assert stream.size == decode_page(stream.encode()).size, command
        sizes.add(fed.read("MEMORY USAGE s"))
    assert len(sizes) == 8


@pytest.mark.parametrize(
    ("change", "lag", "legacy"),
    [
        ("XGROUP SETID s g 0 ENTRIESREAD 7", 5, -2),
        ("XGROUP SETID s g 3-0 ENTRIESREAD 7", None, -2),
        ("XGROUP SETID s g $ ENTRIESREAD 7", 0, -2),
        ("XGROUP SETID s g 3-0 ENTRIESREAD 3", 2, 2),
    ],
)
def test_a_lag_is_never_negative_from_level_4_on(change, lag, legacy):
    fed = Fed(3)
    fill(fed, "s", 5)
    fed.batch("XGROUP CREATE s g 0", change)
    assert fed.read("XINFO GROUPS s")[0][b"lag"] == legacy
    fed.do("RAFT.LEVEL 4")
    assert fed.read("XINFO GROUPS s")[0][b"lag"] == described(fed)[b"lag"] == lag


def test_claiming_takes_the_longest_idle_entries_before_new_ones(fed):
    fill(fed, "s", 5)  # each entry is a second later than the one before
    fed.batch("XGROUP CREATE s g 0", "XREADGROUP GROUP g ann COUNT 3 STREAMS s >")
    fed.do("XCLAIM s g ann 0 1-0")
    fed.do("XCLAIM s g ann 0 2-0")

    def claim(options):
        [(_, entries)] = fed.do(f"XREADGROUP GROUP g bob {options} STREAMS s >").pairs
        return [(id, idle_ms, times) for id, _, idle_ms, times in entries]

    assert claim("CLAIM 2000 COUNT 3") == [(b"3-0", 3_000, 1), (b"1-0", 2_000, 2), (b"4-0", 0, 0)]
    assert claim("CLAIM 0 COUNT 1 NOACK") == [(b"2-0", 2_000, 2)]
    assert [one[1::2] for one in fed.read("XPENDING s g - + 9")] == [[b"bob", n] for n in (3, 3, 2, 1)]


@pytest.mark.parametrize("policy", ["ACKED", "DELREF"])
def test_trimming_with_a_policy_across_pages(fed, policy):
    fed.batch(*[f"XADD s {number}-0 f v" for number in range(1, 1_001)])
    fed.batch("XGROUP CREATE s g 0", "XREADGROUP GROUP g ann COUNT 900 STREAMS s >")
    fed.do("XACK s g " + " ".join(f"{number}-0" for number in range(302, 901, 2)))
    fed.do(f"XTRIM s MAXLEN 800 {policy}")
    left = [int(id[:-2]) for id, _ in fed.read("XRANGE s - +")]
    if policy == "ACKED":
        assert left == [number for number in range(1, 1_001) if number % 2 or not 302 <= number <= 700]
    else:
        assert (left, fed.read("XPENDING s g")[:2]) == (list(range(201, 1_001)), [400, b"201-0"])


def test_an_idempotent_message_is_remembered_for_a_while_and_then_takes_no_room(fed):
    fed.batch("XGROUP CREATE s g 0 MKSTREAM", "XCFGSET s IDMP-DURATION 3", "XGROUP CREATE s h 0")
    fed.do("XADD s MAXLEN 0 IDMP p first * f v")
    empty = fed.read("MEMORY USAGE s")
    ids = fed.batch(*[f"XADD s MAXLEN 0 IDMP p{number} m * f v" for number in range(200)])
    fed.do("COPY s copy")
    assert fed.batch("XADD s IDMP p7 m * f v", "XADD copy IDMP p7 m * f v") == [ids[7]] * 2
    assert fed.read("XINFO GROUPS s")[1][b"pending"] == 0
    assert fed.read("MEMORY USAGE s") > 10 * empty
    assert fed.batch(*["XADD s MAXLEN 0 IDMP p199 m * f v"] * 2)[1] not in ids
    for number in range(60):
        fed.do(f"XADD s MAXLEN 0 IDMP p m{number} * f v")
    assert fed.read("MEMORY USAGE s") < 3 * empty


def crowd(fed, key, names):
    """Make a stream whose group `g` has a consumer `c<number>` for each number."""
    fed.do(f"XGROUP CREATE {key} g $ MKSTREAM")
    fed.batch(*[f"XGROUP CREATECONSUMER {key} g c{number}" for number in names])


@pytest.mark.patches
@pytest.mark.parametrize("number", [0, 100, 199])
def test_a_consumer_in_use_is_found_without_a_search(fed, number):
    compared = []

    class Name(bytes):
        __hash__ = bytes.__hash__

        def __eq__(self, other):
            compared.append(other)
            return bytes(self) == other

    crowd(fed, "s", range(200))
    fed.batch("EXEC 2", "XADD s 1-0 f v", f"XREADGROUP GROUP g c{number} STREAMS s >")  # copies the stream
    group = find(fed.machine._space, b"s").find_group(b"g")
    assert group.find_consumer(Name(b"c%d" % number)).pending_count == 1
    assert len(compared) == 1


def test_a_transaction_copies_only_the_consumers_that_it_changes(fed):
    def stream():
        return find(fed.machine._space, b"s")._collection

    def records(collection):
        return [consumer._stored for consumer in streams.all_consumers(collection)]

    crowd(fed, "s", range(200))
    copy = stream().copy()
    before, encoded = records(stream()), copy.encode()
    fed.batch("EXEC 2", "XADD s 1-0 f v", "XREADGROUP GROUP g c7 STREAMS s >")
    assert [old[0] for old, new in zip(before, records(stream()), strict=True) if old is not new] == [b"c7"]
    fed.batch("XCLAIM s g c8 0 1-0", "XGROUP DELCONSUMER s g c9", "XGROUP CREATECONSUMER s g new")
    assert fed.read("XPENDING s g")[3] == [[b"c8", b"1"]]
    assert copy.encode() == encoded


def test_consumers_are_told_apart_when_their_places_differ_or_change(fed):
    crowd(fed, "s", range(40))
    crowd(fed, "t", reversed(range(40)))
    for gone in (0, 39, 20):
        for key in "st":
            for number in (1, 38):
                fed.batch(f"XADD {key} * f v", f"XREADGROUP GROUP g c{number} STREAMS {key} >")
            fed.do(f"XGROUP DELCONSUMER {key} g c{gone}")
    for key in "st":
        assert fed.read(f"XPENDING {key} g")[3] == [[b"c1", b"3"], [b"c38", b"3"]]
        assert fed.do(f"XGROUP DELCONSUMER {key} g c38") == 3
        assert fed.do(f"XGROUP CREATECONSUMER {key} g c38") == 1
        [group] = fed.read(f"XINFO GROUPS {key}")
        assert (group[b"consumers"], group[b"pending"]) == (37, 3)


@pytest.mark.patches
def test_the_places_of_consumers_take_bounded_memory(fed, monkeypatch):
    monkeypatch.setattr(streams, "PLACES_MAX", 8)
    monkeypatch.setattr(streams, "_places", {})
    crowd(fed, "s", range(40))
    fed.batch(*[f"XREADGROUP GROUP g c{number} STREAMS s >" for number in range(40)])
    assert 0 < len(streams._places) <= 8
