"""Conversion of replies to Lua values and back, by Redis' rules."""

from __future__ import annotations

from itertools import repeat
from typing import Any, Final

from balsadb.lua.runtime.arrays import array, present_keys
from balsadb.lua.runtime.failure import LuaError
from balsadb.lua.runtime.limits import ELEMENT_BYTES, REPLY_DEPTH_MAX
from balsadb.lua.runtime.numbers import to_long
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import FALSE, TABLES, TRUE, Boolean, Table, Value, get
from balsadb.util.doubles import shortest

_TABLE: Final = Table  # a local alias saves a lookup per use, even under mypyc


def error_table(text: bytes) -> Table:
    """Return an error reply as a Lua table with the field `err`."""
    return Table({b"err": text})


# ---------------------------------------------------------------------------- into the script


def from_reply(run: Run, reply: Any) -> Value:
    """Convert a command's reply to a Lua value."""
    kind = type(reply)
    if kind is bytes:
        run.spend_bytes(len(reply))
        return reply
    if kind is int:
        return float(reply)
    if reply is None:
        return None if run.resp3 else FALSE
    if kind is list:
        run.spend(4 * len(reply))
        run.allocate_table(len(reply))
        run.allocate(sum(len(item) for item in run.paced(reply, len(reply)) if type(item) is bytes))
        items = run.paced(reply, len(reply))
        return array(run, [item if type(item) is bytes else from_reply(run, item) for item in items])
    if kind is bool:
        return (TRUE if reply else FALSE) if run.resp3 else float(reply)
    if kind is float:
        return Table({b"double": reply}) if run.resp3 else shortest(reply)
    return _from_form(run, reply)


def _from_form(run: Run, reply: Any) -> Value:
    forms, kind = run.host.forms(), type(reply)
    run.allocate_table(1)
    if kind is forms.error:
        return Table({b"err": reply.text, b"ignore_error_stats_update": TRUE})
    if kind is forms.status:
        status = _TABLE()
        status[b"ok"] = reply.text
        return status
    if kind is forms.null_array:
        return None if run.resp3 else FALSE
    if kind is forms.lines:
        verbatim = Table({b"string": reply.text, b"format": b"txt"})
        return Table({b"verbatim_string": verbatim}) if run.resp3 else reply.text
    if kind is forms.distinct:
        count = len(reply.items)
        run.allocate(ELEMENT_BYTES * count)
        items = [from_reply(run, item) for item in run.paced(reply.items, count)]
        run.spend(8 * count)
        if not run.resp3:
            return array(run, items)
        return Table({b"set": Table(zip(run.paced(items, count), repeat(TRUE)))})
    count = len(reply.pairs)
    run.allocate(2 * ELEMENT_BYTES * count)
    items = [from_reply(run, item) for pair in run.paced(reply.pairs, count) for item in pair]
    run.spend(16 * count)
    if not run.resp3:
        return array(run, items)
    flat = iter(items)
    pairs = run.paced(zip(flat, flat, strict=True), count)
    if kind is forms.mapping:
        return Table({b"map": Table(pairs)})
    return array(run, [array(run, pair) for pair in pairs])


# -------------------------------------------------------------------------- out of the script

_LONG: Final = 2.0**63
_ITEM_BYTES: Final = 48
"""The memory of a list or a number in a reply."""
_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")


def _line(text: bytes) -> bytes:
    """Make a string safe for a simple string reply: cut it at NUL, and replace CR and LF with spaces."""
    return text.partition(b"\0")[0].translate(_LINE_ENDS)


def to_reply(run: Run, value: Value, depth: int = 0) -> Any:
    """Convert a Lua value to a reply."""
    if type(value) is bytes:
        run.answer(len(value))
        return value
    if type(value) is float:
        return int(value) if -_LONG <= value < _LONG else to_long(value)
    if type(value) is Boolean:
        if run.resp3:
            return value is TRUE
        return 1 if value is TRUE else None
    if type(value) not in TABLES:
        return None
    if not depth:
        run.result = value
        run.converting = run.allocated
    elif depth > REPLY_DEPTH_MAX:
        raise LuaError(error_table(b"ERR reached lua stack limit"))
    run.spend(20 + 4 * len(value))
    run.allocate(_ITEM_BYTES * (1 + len(value)))
    special = _special(run, value, depth) if len(value) < 3 or get(value, 1.0) is None else None
    if special is not None:
        return special
    items = []
    size = 0
    for number in range(1, len(value) + 1):
        run.tick()
        item = get(value, float(number))
        if item is None:
            break
        if type(item) is bytes:
            size += len(item)
            items.append(item)
        else:
            items.append(to_reply(run, item, depth + 1))
    run.answer(size)
    return items


def _special(run: Run, table: Table, depth: int) -> Any:
    """Convert a table with a special field (`err`, `ok`, `map`, ...) to a reply; None if it has none."""
    forms = run.host.forms()
    verbatim: Value
    fields: Value
    members: Value
    for name, make in (b"err", forms.error), (b"ok", forms.status):
        text = get(table, name)
        if type(text) is bytes:
            run.answer(len(text))
            return make(_line(text))
    number = get(table, b"double")
    if type(number) is float:
        return number
    text = get(table, b"big_number")
    if type(text) is bytes:
        run.answer(len(text))
        return text.translate(_LINE_ENDS)
    verbatim = get(table, b"verbatim_string")
    if type(verbatim) in TABLES:
        lines: Value = get(verbatim, b"string")
        if type(lines) is type(get(verbatim, b"format")) is bytes:
            run.answer(len(lines))
            return forms.lines(lines)
    fields = get(table, b"map")
    if type(fields) in TABLES:
        run.surcharge(8 * len(fields))
        keys = present_keys(run, fields)
        return forms.mapping(
            [
                (to_reply(run, key, depth + 1), to_reply(run, fields[key], depth + 1))
                for key in run.paced(keys, len(keys))
            ]
        )
    members = get(table, b"set")
    if type(members) in TABLES:
        run.surcharge(4 * len(members))
        keys = present_keys(run, members)
        return forms.distinct([to_reply(run, key, depth + 1) for key in run.paced(keys, len(keys))])
    return None
