"""List commands, including the blocking pops.

A blocking pop uses its own connection and session. Its wait does not count toward the Clerk's `timeout`, and
no element is lost in a failover. A pop that is interrupted from outside (a cancelled task, an exception in a
signal handler) may already have removed its element, like any interrupted write. So prefer the pop's own
timeout, and use `blmove` if an element must survive its consumer.
"""

from __future__ import annotations

from typing import Any, Generic

from balsadb.client.commands.conversions import Value, Values, done, options, several
from balsadb.client.commands.methods import Method
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask


def _pair(reply: Any) -> Any:
    return tuple(reply) if reply else None


class Lists(Generic[Text]):
    """Methods for lists."""

    @Method
    def lpush(self, name: Word, *values: Value) -> Operation[int]:
        """Push `values` one by one onto the head of list `name`, and return its new length."""
        return ask(as_it_is, b"LPUSH", name, *values)

    @Method
    def rpush(self, name: Word, *values: Value) -> Operation[int]:
        """Push `values` onto the tail of list `name`, and return its new length."""
        return ask(as_it_is, b"RPUSH", name, *values)

    @Method
    def lpushx(self, name: Word, *values: Value) -> Operation[int]:
        """Like `lpush`, but only if the list exists."""
        return ask(as_it_is, b"LPUSHX", name, *values)

    @Method
    def rpushx(self, name: Word, *values: Value) -> Operation[int]:
        """Like `rpush`, but only if the list exists."""
        return ask(as_it_is, b"RPUSHX", name, *values)

    @Method
    def lpop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Remove and return the first element, or a list of up to `count`. Return None for an empty list."""
        return ask(as_it_is, b"LPOP", name, *([] if count is None else [count]))

    @Method
    def rpop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Remove and return the last element, or a list of up to `count`. Return None for an empty list."""
        return ask(as_it_is, b"RPOP", name, *([] if count is None else [count]))

    @Method
    def lmpop(
        self, num_keys: int, *args: Word, direction: str, count: int | None = 1
    ) -> Operation[list[Any] | None]:
        """Pop up to `count` elements from the first non-empty list. Return `[key, elements]`, or None."""
        return ask(as_it_is, b"LMPOP", num_keys, *args, direction, *options(COUNT=count))

    @Method
    def lmove(
        self, first_list: Word, second_list: Word, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Operation[Text | None]:
        """Move an element from the `src` end of one list to the `dest` end of another, and return it."""
        return ask(as_it_is, b"LMOVE", first_list, second_list, src, dest)

    @Method
    def rpoplpush(self, src: Word, dst: Word) -> Operation[Text | None]:
        """Move the last element of list `src` to the head of list `dst`, and return it."""
        return ask(as_it_is, b"RPOPLPUSH", src, dst)

    @Method
    def blpop(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text] | None]:
        """Pop the first element of the first non-empty list in `keys`, and return `(key, element)`.

        Blocks for up to `timeout` seconds, or forever if it is 0. Returns None on timeout.
        """
        return ask(_pair, b"BLPOP", *several(keys), timeout or 0)

    @Method
    def brpop(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text] | None]:
        """Like `blpop`, but pop the last element."""
        return ask(_pair, b"BRPOP", *several(keys), timeout or 0)

    @Method
    def blmove(
        self, first_list: Word, second_list: Word, timeout: float, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Operation[Text | None]:
        """Like `lmove`, but block for up to `timeout` seconds (0: forever) while the source is empty."""
        return ask(as_it_is, b"BLMOVE", first_list, second_list, src, dest, timeout)

    @Method
    def brpoplpush(self, src: Word, dst: Word, timeout: float | None = 0) -> Operation[Text | None]:
        """Like `rpoplpush`, but block for up to `timeout` seconds (0: forever) while `src` is empty."""
        return ask(as_it_is, b"BRPOPLPUSH", src, dst, timeout or 0)

    @Method
    def blmpop(
        self, timeout: float, numkeys: int, *args: Word, direction: str, count: int | None = 1
    ) -> Operation[list[Any] | None]:
        """Like `lmpop`, but block for up to `timeout` seconds (0: forever) while all lists are empty."""
        return ask(as_it_is, b"BLMPOP", timeout, numkeys, *args, direction, *options(COUNT=count))

    @Method
    def llen(self, name: Word) -> Operation[int]:
        """Return the length of list `name`."""
        return ask(as_it_is, b"LLEN", name)

    @Method
    def lindex(self, name: Word, index: int) -> Operation[Text | None]:
        """Return the element at `index`, or None if out of range. Negative indexes count from the end."""
        return ask(as_it_is, b"LINDEX", name, index)

    @Method
    def lrange(self, name: Word, start: int, end: int) -> Operation[list[Text]]:
        """Return the elements from index `start` to `end`, inclusive."""
        return ask(as_it_is, b"LRANGE", name, start, end)

    @Method
    def lset(self, name: Word, index: int, value: Value) -> Operation[bool]:
        """Set the element at `index` to `value`."""
        return ask(done, b"LSET", name, index, value)

    @Method
    def ltrim(self, name: Word, start: int, end: int) -> Operation[bool]:
        """Trim the list to the elements from index `start` to `end`, inclusive."""
        return ask(done, b"LTRIM", name, start, end)

    @Method
    def lrem(self, name: Word, count: int, value: Value) -> Operation[int]:
        """Remove occurrences of `value`, and return the number removed.

        A positive `count` removes that many from the head, a negative one from the tail, and 0 removes all.
        """
        return ask(as_it_is, b"LREM", name, count, value)

    @Method
    def linsert(self, name: Word, where: str, refvalue: Value, value: Value) -> Operation[int]:
        """Insert `value` `BEFORE` or `AFTER` the element `refvalue`, and return the new length.

        Returns -1 if the list does not contain `refvalue`.
        """
        return ask(as_it_is, b"LINSERT", name, where, refvalue, value)

    @Method
    def lpos(
        self,
        name: Word,
        value: Value,
        rank: int | None = None,
        count: int | None = None,
        maxlen: int | None = None,
    ) -> Operation[Any]:
        """Return the index of `value`, or None if it is absent. With `count`, return a list of indexes."""
        return ask(as_it_is, b"LPOS", name, value, *options(RANK=rank, COUNT=count, MAXLEN=maxlen))
