"""Sessions, users and databases that take turns within one log entry."""

import pytest

from balsadb.kv.apply.permissions import Permissions
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch_types import SelectedCaller
from kv.conftest import Fed, words

EXPIRED = "-SESSIONEXPIRED"


def test_each_range_has_its_database_across_reads_and_gaps(fed):
    ranges = [SelectedCaller(start, count, b"default", 0, 1) for start, count in ((1, 2), (3, 1), (5, 1))]
    replies = fed.propose([words("INCR n")] * 6, [(2, words("GET n"))], ranges)
    assert replies == [1, 1, b"1", 2, 3, 2, 4]
    assert fed.do("INCR n") == 3


def test_a_session_that_was_just_used_is_hidden_from_the_next_user(fed):
    fed.do(f"ACL.SETUSER {'s' * 16} alice on +@all ~*")
    alice = SelectedCaller(1, 1, b"alice", fed.machine.applied_index, 0)
    session = fed.do("SESSION OPEN nonce 60000").decode()
    first, second = fed.propose([words(f"ONCE {session} 1 1 INCR n")] * 2, (), [alice])
    assert first == 1
    assert second.startswith(EXPIRED)


def test_a_session_that_was_just_used_ends_when_it_is_closed(fed):
    session = fed.do("SESSION OPEN nonce 60000").decode()
    replies = fed.batch(
        f"ONCE {session} 1 1 INCR n", f"SESSION CLOSE {session}", f"ONCE {session} 2 1 INCR n"
    )
    assert replies[2].startswith(EXPIRED)


def checksum_of_long_entry(database: int, prefix: bytes) -> int:
    fed = Fed(5)
    commands = [[b"SET", b"%b%d" % (prefix, number % 700), b"v"] for number in range(1_100)]
    fed.propose(commands, (), [SelectedCaller(0, len(commands), b"default", 0, database)])
    return fed.machine.checksum


@pytest.mark.parametrize(
    ("database", "prefix", "checksum"), [(0, b"k", 893817751), (0, b"\xff", 402182576), (1, b"k", 3671186855)]
)
def test_a_long_entry_has_the_checksum_that_0_5_0_computes(database, prefix, checksum):
    assert checksum_of_long_entry(database, prefix) == checksum


@pytest.mark.slow
@pytest.mark.parametrize("patterns", ["~*", "~a*", "%R~a* %W~a*", "~a*c", "~a", "~a\\*", ""])
@pytest.mark.parametrize("rules", ["+@all", "+@read", "+@all -once -exec -set"])
def test_the_table_of_ordinary_commands_allows_nothing_that_the_rules_forbid(rules, patterns):
    permissions = Permissions(b"alice", words(rules), words(patterns), databases=[0])
    for name, command in COMMANDS.items():
        for first in b"ab", b"b", b"1":
            argv = [name, first, *[b"b"] * (abs(command.arity) - 2)]
            for sent in argv, [*argv, b"b", b"b"], [b"ONCE", b"id", b"1", b"1", *argv]:
                for where in (0, 3), (0, 5), (0, 8), (1, 8):  # the database and the level
                    assert permissions.refuse(sent, *where) == permissions._find_refusal(sent, *where)
