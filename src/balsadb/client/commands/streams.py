"""Stream and consumer group commands.

`xread` from `$` has no position to resume from, so it can miss entries in a failover. Reading from the id of
the last entry received misses nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Generic

from balsadb.client.commands.conversions import (
    Value,
    done,
    flag,
    flat,
    named,
    options,
    pairs,
)
from balsadb.client.commands.methods import Method
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.errors import UsageError


def _entries(reply: Any) -> Any:
    """Parse entries into `(id, fields)` pairs; a deleted entry becomes `(None, None)`."""
    return [(None, None) if entry is None else _entry(entry) for entry in reply]


def _entry(entry: Any) -> Any:
    return entry[0], pairs(entry[1])


def _by_stream(reply: Any) -> Any:
    return [[name, _entries(found)] for name, found in reply or ()]


def _taken_over(reply: Any) -> Any:
    return [reply[0], _entries(reply[1]), *reply[2:]]


def _trim(
    maxlen: int | None, approximate: bool, minid: Word | None, limit: int | None, needed: bool
) -> list[object]:
    if (maxlen is not None and minid is not None) or (needed and maxlen is None and minid is None):
        raise UsageError("choose one of maxlen and minid")
    if maxlen is None and minid is None:
        return options(LIMIT=limit)
    name, bound = (b"MAXLEN", maxlen) if minid is None else (b"MINID", minid)
    return [name, *([b"~"] if approximate else []), bound, *options(LIMIT=limit)]


def _groups(reply: Any) -> Any:
    return [named(one) for one in reply]


def _pending(reply: Any) -> Any:
    consumers = [{"name": name, "pending": int(count)} for name, count in reply[3] or ()]
    return {"pending": reply[0], "min": reply[1], "max": reply[2], "consumers": consumers}


_PENDING = ("message_id", "consumer", "time_since_delivered", "times_delivered")


def _stream(reply: Any) -> dict[str, Any]:
    found = named(reply)
    for end in "first-entry", "last-entry":
        found[end] = found[end] and _entry(found[end])
    return found


def _whole_stream(reply: Any) -> dict[str, Any]:
    found = named(reply)
    found["entries"] = {id: pairs(fields) for id, fields in found["entries"]}
    found["groups"] = _groups(found["groups"])
    for group in found["groups"]:
        group["consumers"] = _groups(group["consumers"])
    return found


class Streams(Generic[Text]):
    """Methods for streams and their consumer groups."""

    @Method
    def xadd(
        self,
        name: Word,
        fields: Mapping[Any, Value],
        id: Word = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        nomkstream: bool = False,
        minid: Word | None = None,
        limit: int | None = None,
    ) -> Operation[Text | None]:
        """Append an entry and return its id. `maxlen` or `minid` also trims the stream."""
        if not fields:
            raise UsageError("xadd: an entry has at least one field")
        words = [*options(NOMKSTREAM=nomkstream), *_trim(maxlen, approximate, minid, limit, needed=False)]
        return ask(as_it_is, b"XADD", name, *words, id, *flat(fields))

    @Method
    def xtrim(
        self,
        name: Word,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Word | None = None,
        limit: int | None = None,
    ) -> Operation[int]:
        """Trim the stream to `maxlen` entries or to ids from `minid` on. Return the number deleted."""
        return ask(as_it_is, b"XTRIM", name, *_trim(maxlen, approximate, minid, limit, needed=True))

    @Method
    def xdel(self, name: Word, *ids: Word) -> Operation[int]:
        """Delete the entries `ids`, and return the number deleted."""
        return ask(as_it_is, b"XDEL", name, *ids)

    @Method
    def xlen(self, name: Word) -> Operation[int]:
        """Return the number of entries in stream `name`."""
        return ask(as_it_is, b"XLEN", name)

    @Method
    def xrange(
        self, name: Word, min: Word = "-", max: Word = "+", count: int | None = None
    ) -> Operation[list[tuple[Text, dict[Text, Text]]]]:
        """Return the entries between two ids, both included."""
        return ask(_entries, b"XRANGE", name, min, max, *options(COUNT=count))

    @Method
    def xrevrange(
        self, name: Word, max: Word = "+", min: Word = "-", count: int | None = None
    ) -> Operation[list[tuple[Text, dict[Text, Text]]]]:
        """Return the entries between two ids, the newest first."""
        return ask(_entries, b"XREVRANGE", name, max, min, *options(COUNT=count))

    @Method
    def xread(
        self, streams: Mapping[Any, Word], count: int | None = None, block: int | None = None
    ) -> Operation[list[Any]]:
        """Return the entries after the ids in `{stream: id}`, as `[stream, [(id, fields), ...]]` lists.

        With `block`, wait for an entry for up to that many milliseconds, or forever if it is 0.
        """
        words = options(COUNT=count, BLOCK=block)
        return ask(_by_stream, b"XREAD", *words, b"STREAMS", *streams, *streams.values())

    @Method
    def xreadgroup(
        self,
        groupname: Word,
        consumername: Word,
        streams: Mapping[Any, Word],
        count: int | None = None,
        block: int | None = None,
        noack: bool = False,
    ) -> Operation[list[Any]]:
        """Like `xread`, as a consumer of a group.

        The id `>` delivers new entries, which stay pending until `xack`. Any other id returns this consumer's
        pending entries after that id.
        """
        words = options(COUNT=count, BLOCK=block, NOACK=noack)
        place = [b"STREAMS", *streams, *streams.values()]
        return ask(_by_stream, b"XREADGROUP", b"GROUP", groupname, consumername, *words, *place)

    @Method
    def xack(self, name: Word, groupname: Word, *ids: Word) -> Operation[int]:
        """Acknowledge pending entries, and return the number acknowledged."""
        return ask(as_it_is, b"XACK", name, groupname, *ids)

    @Method
    def xpending(self, name: Word, groupname: Word) -> Operation[dict[str, Any]]:
        """Summarize a group's pending entries: their count, lowest and highest id, and count per consumer."""
        return ask(_pending, b"XPENDING", name, groupname)

    @Method
    def xpending_range(
        self,
        name: Word,
        groupname: Word,
        min: Word,
        max: Word,
        count: int,
        consumername: Word | None = None,
        idle: int | None = None,
    ) -> Operation[list[dict[str, Any]]]:
        """Return details of up to `count` pending entries with ids from `min` to `max`."""
        words = [*options(IDLE=idle), min, max, count, *([] if consumername is None else [consumername])]
        return ask(
            lambda reply: [dict(zip(_PENDING, one, strict=True)) for one in reply],
            b"XPENDING",
            name,
            groupname,
            *words,
        )

    @Method
    def xclaim(
        self,
        name: Word,
        groupname: Word,
        consumername: Word,
        min_idle_time: int,
        message_ids: Sequence[Word],
        idle: int | None = None,
        time: int | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: bool = False,
    ) -> Operation[list[Any]]:
        """Claim and return pending entries that have been idle for at least `min_idle_time` milliseconds."""
        words = options(IDLE=idle, TIME=time, RETRYCOUNT=retrycount, FORCE=force, JUSTID=justid)
        read = as_it_is if justid else _entries
        return ask(read, b"XCLAIM", name, groupname, consumername, min_idle_time, *message_ids, *words)

    @Method
    def xautoclaim(
        self,
        name: Word,
        groupname: Word,
        consumername: Word,
        min_idle_time: int,
        start_id: Word = "0-0",
        count: int | None = None,
        justid: bool = False,
    ) -> Operation[list[Any]]:
        """Like `xclaim`, but scan the pending entries from `start_id`.

        Returns `[next start id, claimed entries, deleted ids]`, or only the claimed ids with `justid`.
        """
        read = (lambda reply: reply[1]) if justid else _taken_over
        words = options(COUNT=count, JUSTID=justid)
        return ask(read, b"XAUTOCLAIM", name, groupname, consumername, min_idle_time, start_id, *words)

    @Method
    def xgroup_create(
        self,
        name: Word,
        groupname: Word,
        id: Word = "$",
        mkstream: bool = False,
        entries_read: int | None = None,
    ) -> Operation[bool]:
        """Create a consumer group that reads after `id`: `$` for new entries only, 0 for all."""
        words = options(MKSTREAM=mkstream, ENTRIESREAD=entries_read)
        return ask(done, b"XGROUP", b"CREATE", name, groupname, id, *words)

    @Method
    def xgroup_destroy(self, name: Word, groupname: Word) -> Operation[bool]:
        """Delete a consumer group. Return whether it existed."""
        return ask(flag, b"XGROUP", b"DESTROY", name, groupname)

    @Method
    def xgroup_setid(
        self, name: Word, groupname: Word, id: Word, entries_read: int | None = None
    ) -> Operation[bool]:
        """Set the last delivered id of a consumer group."""
        return ask(done, b"XGROUP", b"SETID", name, groupname, id, *options(ENTRIESREAD=entries_read))

    @Method
    def xgroup_createconsumer(self, name: Word, groupname: Word, consumername: Word) -> Operation[int]:
        """Create a consumer in a group. Return 1 if it was created, else 0."""
        return ask(as_it_is, b"XGROUP", b"CREATECONSUMER", name, groupname, consumername)

    @Method
    def xgroup_delconsumer(self, name: Word, groupname: Word, consumername: Word) -> Operation[int]:
        """Delete a consumer, and return the number of pending entries that it had."""
        return ask(as_it_is, b"XGROUP", b"DELCONSUMER", name, groupname, consumername)

    @Method
    def xinfo_stream(self, name: Word, full: bool = False) -> Operation[dict[str, Any]]:
        """Describe a stream, or with `full` also its entries and groups."""
        return ask(_whole_stream if full else _stream, b"XINFO", b"STREAM", name, *options(FULL=full))

    @Method
    def xinfo_groups(self, name: Word) -> Operation[list[dict[str, Any]]]:
        """Describe the groups of a stream."""
        return ask(_groups, b"XINFO", b"GROUPS", name)

    @Method
    def xinfo_consumers(self, name: Word, groupname: Word) -> Operation[list[dict[str, Any]]]:
        """Describe the consumers of a group."""
        return ask(_groups, b"XINFO", b"CONSUMERS", name, groupname)
