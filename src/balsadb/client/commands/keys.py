"""Commands for keys of any type: expiry, type and renaming."""

from __future__ import annotations

from datetime import timedelta
from typing import Generic

from balsadb.client.commands.conversions import done, duration, flag, options
from balsadb.client.commands.methods import Method
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask


class Keys(Generic[Text]):
    """Methods for keys of any type."""

    @Method
    def expire(
        self,
        name: Word,
        time: int | timedelta,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[bool]:
        """Set a time to live of `time` seconds on key `name`. Return whether the expiry was set."""
        return ask(flag, b"EXPIRE", name, duration(time), *options(NX=nx, XX=xx, GT=gt, LT=lt))

    @Method
    def pexpire(
        self,
        name: Word,
        time: int | timedelta,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[bool]:
        """Set a time to live of `time` milliseconds on key `name`. Return whether the expiry was set."""
        return ask(flag, b"PEXPIRE", name, duration(time, 1000), *options(NX=nx, XX=xx, GT=gt, LT=lt))

    @Method
    def persist(self, name: Word) -> Operation[bool]:
        """Remove the expiry of key `name`. Return whether it had one."""
        return ask(flag, b"PERSIST", name)

    @Method
    def ttl(self, name: Word) -> Operation[int]:
        """Return the time to live in seconds: -1 if the key has no expiry, -2 if it does not exist."""
        return ask(as_it_is, b"TTL", name)

    @Method
    def pttl(self, name: Word) -> Operation[int]:
        """Like `ttl`, in milliseconds."""
        return ask(as_it_is, b"PTTL", name)

    @Method
    def type(self, name: Word) -> Operation[Text]:
        """Return the type of key `name`: string, hash, list, set, zset, stream, ReJSON-RL, or none."""
        return ask(as_it_is, b"TYPE", name)

    @Method
    def rename(self, src: Word, dst: Word) -> Operation[bool]:
        """Rename key `src` to `dst`."""
        return ask(done, b"RENAME", src, dst)
