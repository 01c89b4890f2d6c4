"""Translates AOF commands that BalsaDB lacks, or that Redis runs differently while it loads an AOF.

Redis logs a command only if it changed something, so conditions such as NX and IFEQ are known to have held.
Each function raises CommandFailed, IndexError or ValueError if it can't run its command.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.streams import entries as streams
from balsadb.kv.rdb.loading import NOBODY
from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.stream_references import KEEPREF, POLICIES, let_go
from balsadb.kv.types.streams import Group, Stream
from balsadb.migration.files.scratch import Scratch
from balsadb.protocol.numbers import INTEGER_MAX

_EXPIRE_COMMANDS: Final = {
    b"EX": b"HEXPIRE",
    b"PX": b"HPEXPIRE",
    b"EXAT": b"HEXPIREAT",
    b"PXAT": b"HPEXPIREAT",
}


def _options(args: list[bytes], sizes: dict[bytes, int]) -> dict[bytes, list[bytes]]:
    """Parse a command's options into their arguments, by option name.

    `sizes` gives each option's number of arguments. A negative size -n means that the option takes a count,
    followed by count * n arguments.
    """
    found: dict[bytes, list[bytes]] = {}
    at = 0
    while at < len(args):
        name = args[at].upper()
        if name not in sizes:
            raise ValueError(name)
        start, size = (
            (at + 1, sizes[name]) if sizes[name] >= 0 else (at + 2, -sizes[name] * int(args[at + 1]))
        )
        at = start + size
        if size < 0 or at > len(args):
            raise ValueError(name)
        found[name] = args[start:at]
    return found


def _expiry(options: dict[bytes, list[bytes]]) -> list[bytes]:
    return [
        arg for name in (*_EXPIRE_COMMANDS, b"KEEPTTL") if name in options for arg in (name, *options[name])
    ]


_WRITE_OPTIONS: Final = {
    **dict.fromkeys((*_EXPIRE_COMMANDS, b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"), 1),
    **dict.fromkeys((b"NX", b"XX", b"FNX", b"FXX", b"GET", b"KEEPTTL"), 0),
}

# --------------------------------------------------------------------- strings


def _set(scratch: Scratch, argv: list[bytes]) -> None:
    options = _options(argv[3:], _WRITE_OPTIONS)
    conditions = [name for name in (b"NX", b"XX") if name in options]
    scratch.run([*argv[:3], *conditions, *_expiry(options)])


def _msetex(scratch: Scratch, argv: list[bytes]) -> None:
    expiry = _expiry(_options(argv[2 + 2 * int(argv[1]) :], _WRITE_OPTIONS))
    for at in range(2, 2 + 2 * int(argv[1]), 2):
        scratch.run([b"SET", argv[at], argv[at + 1], *expiry])


# ---------------------------------------------------------------------- hashes


def _fields(fields: list[bytes]) -> list[bytes]:
    return [b"FIELDS", b"%d" % len(fields), *fields]


def _hsetex(scratch: Scratch, argv: list[bytes]) -> None:
    key, options = argv[1], _options(argv[2:], {**_WRITE_OPTIONS, b"FIELDS": -2})
    pairs = options.get(b"FIELDS", [])
    fields = pairs[::2]
    kept = scratch.run([b"HPEXPIRETIME", key, *_fields(fields)]) if b"KEEPTTL" in options else []
    scratch.run([b"HSET", key, *pairs])
    for field, date_ms in zip(fields, kept, strict=False):
        if date_ms >= 0:
            scratch.run([b"HPEXPIREAT", key, b"%d" % date_ms, *_fields([field])])
    for name in _EXPIRE_COMMANDS.keys() & options:
        scratch.run([_EXPIRE_COMMANDS[name], key, *options[name], *_fields(fields)])


def _hpexpireat(scratch: Scratch, argv: list[bytes]) -> None:
    """Run HPEXPIREAT, moving its condition (NX, GT, ...) before FIELDS; Redis 8.4+ accepts either order."""
    options = _options(argv[3:], {b"NX": 0, b"XX": 0, b"GT": 0, b"LT": 0, b"FIELDS": -1})
    fields = options.pop(b"FIELDS", [])
    scratch.run([*argv[:3], *options, *_fields(fields)])


def _hgetdel(scratch: Scratch, argv: list[bytes]) -> None:
    scratch.run([b"HDEL", argv[1], *argv[4:]])


# --------------------------------------------------------------------- streams

_TRIM_OPTIONS: Final = {b"MAXLEN": 1, b"MINID": 1, b"LIMIT": 1, b"NOMKSTREAM": 0, b"IDMP": 2, b"IDMPAUTO": 1}


def _xadd(scratch: Scratch, argv: list[bytes]) -> None:
    """Run XADD or XTRIM with exact trimming and without LIMIT, as Redis does when it loads an AOF."""
    key, at = argv[1], 2
    policy, threshold = KEEPREF, list[bytes]()
    while at < len(argv) and ((name := argv[at].upper()) in _TRIM_OPTIONS or name in POLICIES):
        if name in POLICIES:
            policy = name
        elif name in (b"MAXLEN", b"MINID"):
            at += argv[at + 1] in (b"=", b"~")
            threshold = [name, argv[at + 1]]
        at += 1 + _TRIM_OPTIONS.get(name, 0)
    if argv[0] == b"XADD":
        scratch.run([b"XADD", key, *argv[at:]])
    elif at < len(argv) or not threshold:
        raise ValueError
    if threshold and streams.find(scratch.space, key) is not None:
        _trim(streams.own(scratch.space, key), threshold, policy)


def _trim(stream: Stream, threshold: list[bytes], policy: bytes) -> None:
    by_length = threshold[0] == b"MAXLEN"
    count = (
        len(stream) - int(threshold[1]) if by_length else stream.entries.rank(streams.take_id(threshold[1]))
    )
    if policy == KEEPREF:
        stream.trim(count)
        return
    at = 0
    while count > 0 and at < len(stream):
        id = stream.entries.at(at)[0]
        if let_go(stream.groups, id, policy):
            stream.entries.pop(id)
            count -= 1
        else:
            at += 1
            count -= not by_length


def _group_for_write(scratch: Scratch, argv: list[bytes]) -> tuple[Stream, Group]:
    # Run XPENDING only to raise Redis' NOGROUP error if the consumer group does not exist.
    scratch.run([b"XPENDING", argv[1], argv[2], b"0", b"0", b"1"])
    stream = streams.own(scratch.space, argv[1])
    group = stream.find_group(argv[2])
    assert group is not None
    return stream, group


def _parse_delete(args: list[bytes]) -> tuple[bytes, list[bytes]]:
    options = _options(args, {**dict.fromkeys(POLICIES, 0), b"IDS": -1})
    ids = [streams.take_id(arg) for arg in options.pop(b"IDS", [])]
    return next(iter(options), KEEPREF), ids


def _xdelex(scratch: Scratch, argv: list[bytes]) -> None:
    policy, ids = _parse_delete(argv[2:])
    if streams.find(scratch.space, argv[1]) is not None:
        stream = streams.own(scratch.space, argv[1])
        for id in ids:
            if let_go(stream.groups, id, policy):
                stream.delete(id)


def _xackdel(scratch: Scratch, argv: list[bytes]) -> None:
    policy, ids = _parse_delete(argv[3:])
    stream, group = _group_for_write(scratch, argv)
    for id in ids:
        if group.acknowledge(id) and let_go(stream.groups, id, policy):
            stream.delete(id)


def _xnack(scratch: Scratch, argv: list[bytes]) -> None:
    options = _options(argv[4:], {b"IDS": -1, b"RETRYCOUNT": 1, b"FORCE": 0})
    stream, group = _group_for_write(scratch, argv)
    for id in map(streams.take_id, options.get(b"IDS", [])):
        former = group.find_pending(id)
        if former is None and (b"FORCE" not in options or stream.entries.get(id) is ABSENT):
            continue
        times = 0 if former is None else former.times
        times = {b"SILENT": max(0, times - 1), b"FATAL": INTEGER_MAX}.get(argv[3].upper(), times)
        times = int(options[b"RETRYCOUNT"][0]) if b"RETRYCOUNT" in options else times
        group.take_consumer(NOBODY, scratch.space.log_time_ms)
        group.deliver(id, NOBODY, scratch.space.state.ahead_ms, times)


# ------------------------------------------------------------------- documents


def _json_set(scratch: Scratch, argv: list[bytes]) -> None:
    """Run JSON.SET without FPHA, with which Redis rounds arrays of floats to save memory."""
    options = _options(argv[4:], {b"NX": 0, b"XX": 0, b"FPHA": 1})
    options.pop(b"FPHA", None)
    scratch.run([*argv[:4], *options])


def _ignore(scratch: Scratch, argv: list[bytes]) -> None:
    """Ignore a command that changes nothing that BalsaDB stores."""


TRANSLATIONS: Final[dict[bytes, Callable[[Scratch, list[bytes]], None]]] = {
    b"SET": _set,
    b"MSETEX": _msetex,
    b"HSETEX": _hsetex,
    b"HPEXPIREAT": _hpexpireat,
    b"HGETDEL": _hgetdel,
    b"XADD": _xadd,
    b"XTRIM": _xadd,
    b"XDELEX": _xdelex,
    b"XACKDEL": _xackdel,
    b"XNACK": _xnack,
    b"JSON.SET": _json_set,
    **dict.fromkeys((b"XCFGSET", b"XIDMPRECORD", b"PING", b"PUBLISH", b"SPUBLISH", b"REPLCONF"), _ignore),
}
