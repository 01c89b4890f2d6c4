"""Runs scripts without a database behind them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from balsadb.lua import Forms, Host, LuaSyntaxError, Script, ScriptError
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.protocol.reply import (
    ErrorReply,
    MapReply,
    NullArray,
    Pairs,
    Reply,
    SetReply,
    Status,
    Verbatim,
)
from balsadb.resp.encode import encode_reply

FORMS = Forms(Status, ErrorReply, NullArray, MapReply, SetReply, Pairs, Verbatim)


def few_commands(argv: list[bytes]) -> Reply:
    """Answer what needs no data."""
    name = argv[0].upper()
    if name == b"ECHO" and len(argv) == 2:
        return argv[1]
    if name == b"PING" and len(argv) < 3:
        return argv[1] if len(argv) == 2 else Status(b"PONG")
    known = name in (b"ECHO", b"PING")
    problem = b"Wrong number of args calling Redis" if known else b"Unknown Redis"
    return ErrorReply(b"ERR %b command%b from script" % (problem, b"" if known else b" called"))


class Commands(Host):
    """A host that is made of functions."""

    def __init__(
        self,
        call: Callable[[list[bytes]], Any] = few_commands,
        seed: int = 0,
        may: Callable[[list[bytes]], bool | None] = lambda _: True,
        log: Callable[[int, bytes], None] = lambda *_: None,
    ) -> None:
        self.parts = call, seed, may, log

    def forms(self) -> Forms:
        return FORMS

    def call(self, words: list[bytes]) -> Any:
        return self.parts[0](words)

    def seed(self) -> int:
        return self.parts[1]

    def may(self, words: list[bytes]) -> bool | None:
        return self.parts[2](words)

    def log(self, level: int, text: bytes) -> None:
        self.parts[3](level, text)


class Legacy(Commands):
    """A host below feature level 4."""

    def is_legacy(self) -> bool:
        return True


def run(
    source: bytes,
    keys: Sequence[bytes] = (),
    arguments: Sequence[bytes] = (),
    call: Callable[[list[bytes]], Any] = few_commands,
    steps: int = STEPS_MAX,
    **options: Any,
) -> Reply:
    """Return the reply to EVAL."""
    try:
        reply: Reply = Script(source).run(Commands(call, **options), list(keys), list(arguments), steps)
        return reply
    except (LuaSyntaxError, ScriptError) as error:
        return ErrorReply(error.text)


def answer(source: bytes, *arguments: bytes) -> bytes:
    """Return the reply to EVAL as RESP2 sends it."""
    return encode_reply(run(source, (), arguments), resp3=False)
