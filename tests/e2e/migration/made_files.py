"""Files of Redis that are put together by hand."""

import shlex

from balsadb.cli.backup.source import Sources
from balsadb.client.tools.contact import Contact
from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.payload import write_string
from balsadb.migration import files

PATIENCE_SECONDS = 60.0
FAR_MS = 4_102_444_800_000
"""In the year 2100."""
LIBRARY = b"#!lua name=saved\nredis.register_function('seven', function() return 7 end)"
FUNCTION = b"\xf5" + write_string(LIBRARY)
MODULE = b"\x81" + bytes.fromhex("bde72da2bb1eb400") + b"\x02\x01" + b"\x05\x01e" + b"\x04" + bytes(8) + b"\0"
"""The id of the type `vectorset`, and a number, a string and a double."""


def rdb(*records, header=b"REDIS0011"):
    """Return an RDB file."""
    body = header + b"".join(records) + b"\xff"
    return body + checksum(body).to_bytes(8, "little")


def key(name, body, date_ms=0):
    """Return the record of a key with a type and a value."""
    date = b"\xfc" + date_ms.to_bytes(8, "little") if date_ms else b""
    return date + body[:1] + write_string(name.encode()) + body[1:]


def text(name, value, date_ms=0):
    return key(name, b"\0" + write_string(value), date_ms)


def aux(name, value):
    return b"\xfa" + write_string(name) + write_string(value)


def select(database):
    return bytes([0xFE, database])


def aof(*commands):
    """Return an append-only file. A command is a list of words, or a line as for a shell."""
    found = b""
    for command in commands:
        words = [word.encode() for word in shlex.split(command)] if isinstance(command, str) else command
        found += b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
    return found


def appendonlydir(directory, base, *increments):
    """Write files as Redis 7 does, and return their directory."""
    path = directory / "appendonlydir"
    path.mkdir()
    (path / "appendonly.aof.2.base.rdb").write_bytes(base)
    lines = ["file appendonly.aof.1.incr.aof seq 1 type h", "file appendonly.aof.2.base.rdb seq 2 type b"]
    for number, data in enumerate(increments, 2):
        (path / f"appendonly.aof.{number}.incr.aof").write_bytes(data)
        lines.append(f"file appendonly.aof.{number}.incr.aof seq {number} type i startoffset 0")
    (path / "appendonly.aof.manifest").write_text("\n".join(lines) + "\n")
    return path


def import_path(cluster, path, resume=False, **more):
    return files.import_file(str(path), Contact(cluster.servers[0]), PATIENCE_SECONDS, resume, **more)


def import_bytes(cluster, directory, data, resume=False, **more):
    (directory / "file").write_bytes(data)
    return import_path(cluster, directory / "file", resume, **more)


def sources(cluster):
    return Sources(None, Contact(cluster.servers[0]), PATIENCE_SECONDS, ())


def export(cluster, path, server=None):
    return files.export(str(path), sources(cluster).state, server)
