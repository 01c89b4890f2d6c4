"""Ancestors are limited, and don't disturb the releases that don't know them."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from balsadb.raft.ancestry import ancestors_of
from balsadb.raft.configuration import decode_configuration, encode_configuration, fingerprint
from balsadb.raft.types import Configuration


def test_the_nearest_ancestors_are_kept():
    many = tuple(b"%d" % number for number in range(300))
    configuration = Configuration((1,), former=(b"", b"old", b"new"), inherited=(b"old", *many))
    assert ancestors_of(configuration) == (b"new", b"old", *many[:254])


def test_older_nodes_compute_the_same_bytes_and_fingerprint():
    older = msgspec.msgpack.encode([[1], [], [], [], [], b"id", [], [], [b"former"]])
    plain = decode_configuration(older)
    assert encode_configuration(plain) == older
    restored = replace(plain, inherited=(b"backup",))
    assert decode_configuration(encode_configuration(restored)) == restored
    assert fingerprint(restored) == fingerprint(plain)
