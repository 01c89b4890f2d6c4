"""JSON texts and paths: each is refused with an error reply, or means the same however it is cut."""

from __future__ import annotations

from unittest import mock

from balsadb.kv.documents import text
from balsadb.kv.documents.document import Document
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.interface import Records
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from fuzz.kit import Target

DOCUMENT = b'{"a":[1,2.5,{"b":"x\\",]","a":[[],{}]}],"b":{"c":null,"\\\\":true},"a b":-1e16}'


def _compact(data: bytes) -> bytes | None:
    codec = text.Codec(WorkMeter())
    try:
        return codec.encode(codec.parse(data))
    except CommandFailed:
        return None


def parse_text(data: bytes) -> str:
    """Decode a text at once, and in windows of a few bytes."""
    whole = _compact(data)
    with mock.patch.object(text, "WINDOW_BYTES", 1 + len(data) % 7):
        assert _compact(data) == whole
    assert whole is None or _compact(whole) == whole
    return "refused" if whole is None else whole[:1].decode()


def follow_path(data: bytes) -> str:
    """Parse a path and evaluate it."""
    try:
        return "found" if Document(RecordSpace(Records()), DOCUMENT).find(parse_path(data)) else "nothing"
    except CommandFailed:
        return "refused"


TEXTS = Target(
    "json_texts",
    parse_text,
    (
        DOCUMENT,
        b' { "a" : [ 1 , 2 ] , "a" : { "\\u00e9" : [ 0 , "\\ud83d\\ude00" ] } } ',
        b'"a,b"',
        b"[" * 128 + b"]" * 128,
    ),
    (b"[", b"]", b"{", b"}", b",", b":", b'"', b"\\", b'\\"', b"1e999", b"\\ud800", b"null", b"\xff", b" "),
)
PATHS = Target(
    "json_paths",
    follow_path,
    (b"$.a[0:2:1]", b"$..a[?(@.b=='x' || !@.a && $.b.c<=1.5)]", b".b[\"c\",'\\\\']", b"a[-1].*", b"$..[*]"),
    (
        b"$",
        b"@",
        b"..",
        b"*",
        b"[",
        b"]",
        b"?",
        b"(",
        b")",
        b"'",
        b'"',
        b"\\",
        b":",
        b"&&",
        b"==",
        b"!",
        b"9" * 30,
    ),
)
