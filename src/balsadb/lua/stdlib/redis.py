"""The `redis` library, through which a script accesses the database."""

from __future__ import annotations

from hashlib import sha1
from typing import Final

from balsadb.lua.runtime import commands
from balsadb.lua.runtime.failure import LuaError
from balsadb.lua.runtime.numbers import to_long, to_number, to_string
from balsadb.lua.runtime.replies import error_table
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import FALSE, TRUE, Table, Value

VERSION: Final = 7, 4, 1
"""The Redis version, as HELLO and INFO report it."""
_SLOW_CALL_STEPS: Final = 4
_HASHED_BYTES: Final = 1024 * 1024
"""`redis.sha1hex` hashes in pieces of this size; the script can be suspended between them."""


def call(run: Run, *values: Value) -> Value:
    return commands.call(run, list(values))


def pcall(run: Run, *values: Value) -> Value:
    return commands.pcall(run, list(values))


def error_reply(run: Run, *values: Value) -> Value:
    if len(values) != 1 or type(values[0]) is not bytes:
        return error_table(b"ERR wrong number or type of arguments")
    run.spend_bytes(4 * len(values[0]))
    run.allocate_table(1)
    text = values[0].partition(b"\0")[0].removeprefix(b"-")
    code, space, message = text.partition(b" ")
    if not space:
        return error_table(b"ERR " + text.strip(b"\r\n"))
    return error_table(code + b" " + message.strip(b"\r\n"))


def status_reply(run: Run, *values: Value) -> Value:
    if len(values) != 1 or type(values[0]) is not bytes:
        return error_table(b"ERR wrong number or type of arguments")
    run.spend_scan(len(values[0]))
    run.allocate_table(1)
    return Table({b"ok": values[0]})


def sha1hex(run: Run, *values: Value) -> Value:
    if len(values) != 1:
        raise LuaError(error_table(b"ERR wrong number of arguments"))
    text = to_string(values[0]) or b""
    run.spend_scan(4 * len(text))
    run.surcharge(_SLOW_CALL_STEPS)
    digest = sha1(text[:_HASHED_BYTES], usedforsecurity=False)
    for start in range(_HASHED_BYTES, len(text), _HASHED_BYTES):
        run.pause()
        digest.update(text[start : start + _HASHED_BYTES])
    return digest.hexdigest().encode()


def log(run: Run, *values: Value) -> Value:
    if len(values) < 2:
        raise LuaError(error_table(b"ERR redis.log() requires two arguments or more."))
    level = to_number(values[0])
    if level is None:
        raise LuaError(error_table(b"ERR First argument must be a number (log level)."))
    if not 0 <= to_long(level) <= 3:
        raise LuaError(error_table(b"ERR Invalid log level."))
    parts = [text for text in map(to_string, values[1:]) if text is not None]
    run.spend_string(sum(map(len, parts)))
    run.surcharge(_SLOW_CALL_STEPS + len(values))
    run.host.log(to_long(level), b" ".join(parts))
    return ()


def setresp(run: Run, *values: Value) -> Value:
    if len(values) != 1:
        raise LuaError(error_table(b"ERR redis.setresp() requires one argument."))
    version = to_long(to_number(values[0]) or 0.0)
    if version not in (2, 3):
        raise LuaError(error_table(b"ERR RESP version must be 2 or 3."))
    run.resp3 = version == 3
    return ()


def set_repl(run: Run, *values: Value) -> Value:
    """Validate the replication flags, and ignore them: a script's writes always reach all nodes."""
    if len(values) != 1:
        raise LuaError(error_table(b"ERR redis.set_repl() requires one argument."))
    if to_long(to_number(values[0]) or 0.0) & ~3:
        text = b"ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."
        raise LuaError(error_table(text))
    return ()


def acl_check_cmd(run: Run, *values: Value) -> Value:
    allowed = run.host.may(commands.arguments_of(run, list(values)))
    if allowed is None:
        raise LuaError(error_table(b"ERR Invalid command passed to redis.acl_check_cmd()"))
    return TRUE if allowed else FALSE


def breakpoint_(run: Run, *_: Value) -> Value:
    return FALSE


def debug(run: Run, *_: Value) -> Value:
    return ()


def replicate_commands(run: Run, *_: Value) -> Value:
    return TRUE


SINGLE_FUNCTIONS: Final = {
    b"acl_check_cmd": acl_check_cmd,
    b"breakpoint": breakpoint_,
    b"call": call,
    b"error_reply": error_reply,
    b"pcall": pcall,
    b"replicate_commands": replicate_commands,
    b"sha1hex": sha1hex,
    b"status_reply": status_reply,
}
FUNCTIONS: Final = {
    **SINGLE_FUNCTIONS,
    b"debug": debug,
    b"log": log,
    b"set_repl": set_repl,
    b"setresp": setresp,
}
LOG_VALUES: Final = {
    b"LOG_DEBUG": 0.0,
    b"LOG_VERBOSE": 1.0,
    b"LOG_NOTICE": 2.0,
    b"LOG_WARNING": 3.0,
    b"REDIS_VERSION": b"%d.%d.%d" % VERSION,
    b"REDIS_VERSION_NUM": float(VERSION[0] << 16 | VERSION[1] << 8 | VERSION[2]),
}
VALUES: Final = {
    **LOG_VALUES,
    b"REPL_NONE": 0.0,
    b"REPL_AOF": 1.0,
    b"REPL_SLAVE": 2.0,
    b"REPL_REPLICA": 2.0,
    b"REPL_ALL": 3.0,
}
