"""The `db=` rules of a user, as in Valkey: how they are written, and which databases a command names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from balsadb.kv.commands.options import each_option
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.glob import PATTERN_BYTES_MAX
from balsadb.protocol.numbers import is_database

EVERY_DATABASE: Final = DATABASES
"""Stands for a database that is not known. It is open only to a user who may use all."""
NO_DATABASE: Final = DATABASES + 1
"""Stands for the database of a command that touches no keys. It is open to every user."""

_NUMBER: Final = re.compile(rb"\s*[+-]?[0-9]+")
_NUMBER_MAX: Final = 2**31 - 1


def is_database_rule(modifier: bytes) -> bool:
    """Tell whether a modifier of ACL SETUSER is about databases."""
    word = modifier[:9].lower()
    return word.startswith(b"db=") or word in (b"alldbs", b"resetdbs")


def read_databases(rule: bytes) -> tuple[int, ...] | bytes | None:
    """Return the `User.databases` that a database rule sets, or the message for what is wrong with it."""
    if rule[2:3] != b"=":
        return None if rule.lower() == b"alldbs" else ()
    if len(rule) > PATTERN_BYTES_MAX:
        return b"A list of databases has at most %d bytes" % PATTERN_BYTES_MAX
    numbers: set[int] = set()
    for word in rule[3:].split(b","):
        if _NUMBER.fullmatch(word) is None:
            return b"Syntax error"
        if not 0 <= int(word) <= _NUMBER_MAX:
            return b"The provided database ID is out of range"
        numbers.add(int(word))
    return tuple(sorted(numbers))


def closed_by(databases: Iterable[int] | None) -> int:
    """Return a bit for each database that `User.databases` lacks, and if there is any, `EVERY_DATABASE`."""
    if databases is None:
        return 0
    closed = sum([1 << number for number in set(range(DATABASES)).difference(databases)])
    return closed | 1 << EVERY_DATABASE if closed else 0


def named_databases(name: bytes, argv: Sequence[bytes]) -> Sequence[bytes]:
    """Return the arguments of a command that are databases; none if it fails because of its arguments."""
    words: Sequence[bytes] = ()
    if name in (b"SELECT", b"SWAPDB"):
        words = argv[1:]
    elif name == b"MOVE":
        words = argv[2:]
    elif name == b"COPY":
        try:
            options = list(each_option(list(argv[3:]), {b"DB": 1, b"REPLACE": 0}))
        except CommandFailed:
            return ()
        words = [word for _, values in options for word in values]
    return words if all(map(is_database, words)) else ()
