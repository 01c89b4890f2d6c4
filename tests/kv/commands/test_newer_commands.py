"""The commands and options of Redis 8 and Valkey 9: their replies, and that they need feature level 4."""

from __future__ import annotations

import re

import pytest
import xxhash

from balsadb.kv.apply.permissions import Permissions
from balsadb.kv.commands.table import COMMANDS
from kv.conftest import Fed, words
from kv.transcript import FOLDER, Machine, answered

NEW_COMMANDS = [command.name for command in COMMANDS.values() if command.level == 4]
SYNTAX = "-ERR syntax error"
BAD_ID = "-ERR Invalid stream ID specified as stream command argument"
NEW_OPTIONS = {
    "BITOP diff r a b": SYNTAX,
    "BITOP ONE r a": SYNTAX,
    "SET a 1 GET EX 9 IFNE 2": SYNTAX,
    "XADD s NOMKSTREAM MAXLEN ~ 5 LIMIT 9 ACKED * f v": BAD_ID,
    "XADD s IDMP p m * f v": BAD_ID,
    "XTRIM s MINID 5 delref": SYNTAX,
    "XREADGROUP GROUP g c COUNT 1 CLAIM 0 STREAMS s >": SYNTAX,
}
"""Each with the reply of release 0.3.0."""


@pytest.mark.parametrize("name", sorted(path.name for path in FOLDER.iterdir()))
def test_replies_and_events_are_those_of_the_real_server(name):
    lines = (FOLDER / name).read_text().splitlines()
    assert answered(Machine(), lines) == lines


@pytest.mark.parametrize("name", NEW_COMMANDS)
def test_below_level_4_a_new_command_is_as_unknown_as_any_other(name):
    fed = Fed(3)

    def replies(name):
        call = [name, *[b"1"] * (abs(COMMANDS[known].arity) - 1)]
        return fed.batch(
            [b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0", *call],
            [b"EVAL", b"return redis.acl_check_cmd(unpack(ARGV))", b"0", *call],
            "EXEC 1",
            call,
            [b"ACL.SETUSER", b"0" * 32, b"user", b"+" + name.lower()],
        )

    known = name
    unknown = repr(replies(b"NOSUCH")).replace("NOSUCH", name.decode())
    assert repr(replies(name)) == unknown.replace("nosuch", name.decode().lower())
    fed.do("RAFT.LEVEL 4")
    assert not re.search("unknown (redis )?command|invalid command", repr(replies(name)), re.IGNORECASE)


@pytest.mark.parametrize(("line", "legacy"), NEW_OPTIONS.items())
def test_below_level_4_a_new_option_is_rejected_as_before(line, legacy):
    fed = Fed(3)
    fed.do("XGROUP CREATE s g 0 MKSTREAM")
    assert fed.do(line) == legacy
    fed.do("RAFT.LEVEL 4")
    assert not str(fed.do(line)).startswith("-")


def test_the_keys_of_msetex_are_every_second_argument():
    [spec] = COMMANDS[b"MSETEX"].specs
    assert list(spec.places(words("MSETEX 2 a 1 b 2 EX 10"))) == [2, 4]


def test_the_digest_of_a_long_edited_string_is_that_of_its_bytes(fed):
    fed.batch("SETRANGE a 2500000 end", "SETRANGE a 5 start")
    assert fed.read("DIGEST a") == xxhash.xxh3_64_hexdigest(fed.read("GET a")).encode()


def test_a_condition_on_the_value_needs_the_permission_to_read():
    writer = Permissions(b"writer", [b"+@all"], [b"%W~*"])
    for line in ("SET a 1 IFNE 2", "SET a 1 IFDEQ 2", "DELEX a IFEQ 1", "DELIFEQ a 1"):
        assert writer.refuse(words(line), 0) is not None
    assert writer.refuse(words("DELEX a"), 0) is None
    assert writer.refuse(words("SET a 1 IFNE 2"), 0, 3) is None  # older members get to the syntax error
