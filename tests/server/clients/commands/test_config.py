"""CONFIG: what tools ask for and set."""

from __future__ import annotations

from pathlib import Path

import pytest

from balsadb.kv.protocol.event_classes import parse_classes
from balsadb.server.clients.commands.config import GLOBS_MAX
from balsadb.server.clients.context.replies import WORD_BYTES_MAX
from balsadb.server.clients.context.settings import WITHOUT_EFFECT

_FAILED = "-ERR CONFIG SET failed (possibly related to argument '%s') - %s"


def test_get_answers_by_name_in_any_case(ask):
    assert ask("CONFIG", "GET", "SAVE", "appendonly") == {b"appendonly": b"yes", b"save": b""}
    assert ask("CONFIG", "GET", "port", "bind") == {b"bind": b"10.0.0.1", b"port": b"7001"}


def test_get_answers_patterns(ask):
    assert ask("CONFIG", "GET", "maxmemory*") == {
        b"maxmemory": b"0",
        b"maxmemory-policy": b"noeviction",
        b"maxmemory-samples": b"5",
    }
    assert len(ask("CONFIG", "GET", "*")) > 8


def test_an_unknown_parameter_is_left_out(ask):
    assert ask("CONFIG", "GET", "no-such-thing", "a" * 100_000) == {}


def test_a_pattern_longer_than_any_name_matches_nothing(ask):
    longest = "sav" + "*" * (WORD_BYTES_MAX - 3)
    assert ask("CONFIG", "GET", longest) == {b"save": b""}
    assert ask("CONFIG", "GET", longest + "*") == {}
    longest = "pin" + "*" * (WORD_BYTES_MAX - 3)
    assert ask("COMMAND", "LIST", "FILTERBY", "PATTERN", longest) == [b"ping"]
    assert ask("COMMAND", "LIST", "FILTERBY", "PATTERN", longest + "*") == []


def test_patterns_are_limited_and_names_are_not(ask):
    assert ask("CONFIG", "GET", *["*"] * (GLOBS_MAX + 1)).startswith("-ERR too many patterns")
    assert ask("CONFIG", "GET", *["save"] * 1000) == {b"save": b""}


@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        (
            "SET databases 1",
            "-ERR CONFIG SET failed (possibly related to argument 'databases') - can't set immutable config",
        ),
        ("SET foo bar", "-ERR Unknown option or number of arguments for CONFIG SET - 'foo'"),
        ("SET save a port", "-ERR syntax error"),
        ("SET save", "-ERR wrong number of arguments for 'config|set' command"),
        ("GET", "-ERR wrong number of arguments for 'config|get' command"),
        ("SET hz 10 hz 11", _FAILED % ("hz", "duplicate parameter")),
        (
            "SET zset-max-ziplist-entries 1 zset-max-listpack-entries 2",
            _FAILED % ("zset-max-listpack-entries", "duplicate parameter"),
        ),
        ("SET hz 1k", _FAILED % ("hz", "argument couldn't be parsed into an integer")),
        ("SET hz -1", _FAILED % ("hz", "argument must be between 0 and 2147483647 inclusive")),
        (
            "SET hash-max-listpack-value -1",
            _FAILED % ("hash-max-listpack-value", "argument must be a memory value"),
        ),
        ("SET activedefrag maybe", _FAILED % ("activedefrag", "argument must be 'yes' or 'no'")),
        (
            "SET maxmemory-policy lru",
            _FAILED
            % (
                "maxmemory-policy",
                "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "
                "volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction",
            ),
        ),
        ("REWRITE", "-ERR a node never writes its config file; change it, or the flags, and restart"),
    ],
)
def test_refusals_are_those_of_redis(ask, words, refusal):
    assert ask("CONFIG", *words.split()) == refusal


def test_resetstat_is_accepted(ask):
    assert ask("CONFIG", "RESETSTAT") == "+OK"


def test_settings_without_effect_are_kept(ask):
    assert ask("CONFIG", "SET", "Hash-Max-Ziplist-Entries", "16", "stream-node-max-bytes", "4KB") == "+OK"
    assert ask("CONFIG", "GET", "hash-max-*-entries", "stream-node-max-bytes") == {
        b"hash-max-listpack-entries": b"16",
        b"hash-max-ziplist-entries": b"16",
        b"stream-node-max-bytes": b"4096",
    }


def test_a_refused_setting_leaves_the_others_alone(ask):
    assert ask("CONFIG", "SET", "hz", "50", "maxmemory", "much").startswith("-ERR CONFIG SET failed")
    assert ask("CONFIG", "GET", "hz") == {b"hz": b"10"}


def test_what_is_so_can_be_set_and_nothing_else(ask):
    assert ask("CONFIG", "SET", "appendonly", "YES", "save", "", "maxmemory", "0") == "+OK"
    assert ask("CONFIG", "SET", "appendonly", "no") == _FAILED % ("appendonly", "can't set immutable config")


def test_all_settings_take_their_own_values(ask):
    for name, value in ask("CONFIG", "GET", "*").items():
        assert ask("CONFIG", "SET", name, value) == "+OK"


def test_the_documentation_names_all_settings_without_effect():
    text = (Path(__file__).parents[4] / "docs" / "commands.md").read_text()
    assert [name for name in WITHOUT_EFFECT if f"`{name.decode()}`" not in text] == []


def test_keyspace_events_are_shown_as_the_cluster_has_them(ask, node):
    node.events = parse_classes(b"KEA")
    assert ask("CONFIG", "GET", "notify-keyspace-events") == {b"notify-keyspace-events": b"AKE"}
    assert ask("CONFIG", "SET", "notify-keyspace-events", "Kq") == _FAILED % (
        "notify-keyspace-events",
        "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
    )
