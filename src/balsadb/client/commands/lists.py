"""Lists, and the pops that wait until there is an element.

A pop that waits has a connection and a session of its own meanwhile. It ends after its time, which does not
count for the Clerk's `timeout`, and no element is lost while servers fail. One that is given up from outside
(a cancelled task, an exception in a signal handler) may have taken its element, as any write may have
happened: so give the time to the pop, and use `blmove` where an element must outlive its consumer.
"""

from __future__ import annotations

from typing import Any, Generic

from balsadb.client.commands.conversions import Value, Values, done, options, several
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method
from balsadb.client.operations import Operation, as_it_is, ask


def _pair(reply: Any) -> Any:
    return tuple(reply) if reply else None


class Lists(Generic[Text]):
    """See the module's text."""

    @Method
    def lpush(self, name: Word, *values: Value) -> Operation[int]:
        """Add elements at the left end, each before the last; return the new length."""
        return ask(as_it_is, b"LPUSH", name, *values)

    @Method
    def rpush(self, name: Word, *values: Value) -> Operation[int]:
        """Add elements at the right end; return the new length."""
        return ask(as_it_is, b"RPUSH", name, *values)

    @Method
    def lpushx(self, name: Word, *values: Value) -> Operation[int]:
        """Do what `lpush` does if there is such a list."""
        return ask(as_it_is, b"LPUSHX", name, *values)

    @Method
    def rpushx(self, name: Word, *values: Value) -> Operation[int]:
        """Do what `rpush` does if there is such a list."""
        return ask(as_it_is, b"RPUSHX", name, *values)

    @Method
    def lpop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Remove the first element and return it; with a count a list of several. None when there is none."""
        return ask(as_it_is, b"LPOP", name, *([] if count is None else [count]))

    @Method
    def rpop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Do what `lpop` does from the right end."""
        return ask(as_it_is, b"RPOP", name, *([] if count is None else [count]))

    @Method
    def lmpop(
        self, num_keys: int, *args: Word, direction: str, count: int | None = 1
    ) -> Operation[list[Any] | None]:
        """Remove elements from the first of several lists that is there; return its key with them."""
        return ask(as_it_is, b"LMPOP", num_keys, *args, direction, *options(COUNT=count))

    @Method
    def lmove(
        self, first_list: Word, second_list: Word, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Operation[Text | None]:
        """Remove an element from an end of one list, add it at one of another, and return it."""
        return ask(as_it_is, b"LMOVE", first_list, second_list, src, dest)

    @Method
    def rpoplpush(self, src: Word, dst: Word) -> Operation[Text | None]:
        """Remove the last element of one list, add it as the first of another, and return it."""
        return ask(as_it_is, b"RPOPLPUSH", src, dst)

    @Method
    def blpop(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text] | None]:
        """Remove the first element of the first list that has one; return its key and it.

        Wait for an element up to `timeout` seconds, or without a limit with 0; None when there was none.
        """
        return ask(_pair, b"BLPOP", *several(keys), timeout or 0)

    @Method
    def brpop(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text] | None]:
        """Do what `blpop` does from the right end."""
        return ask(_pair, b"BRPOP", *several(keys), timeout or 0)

    @Method
    def blmove(
        self, first_list: Word, second_list: Word, timeout: float, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Operation[Text | None]:
        """Do what `lmove` does, and wait for an element as `blpop` does."""
        return ask(as_it_is, b"BLMOVE", first_list, second_list, src, dest, timeout)

    @Method
    def brpoplpush(self, src: Word, dst: Word, timeout: float | None = 0) -> Operation[Text | None]:
        """Do what `rpoplpush` does, and wait for an element as `blpop` does."""
        return ask(as_it_is, b"BRPOPLPUSH", src, dst, timeout or 0)

    @Method
    def blmpop(
        self, timeout: float, numkeys: int, *args: Word, direction: str, count: int | None = 1
    ) -> Operation[list[Any] | None]:
        """Do what `lmpop` does, and wait for an element as `blpop` does."""
        return ask(as_it_is, b"BLMPOP", timeout, numkeys, *args, direction, *options(COUNT=count))

    @Method
    def llen(self, name: Word) -> Operation[int]:
        """Return the length."""
        return ask(as_it_is, b"LLEN", name)

    @Method
    def lindex(self, name: Word, index: int) -> Operation[Text | None]:
        """Return the element at a position, which counts from the end when it is negative."""
        return ask(as_it_is, b"LINDEX", name, index)

    @Method
    def lrange(self, name: Word, start: int, end: int) -> Operation[list[Text]]:
        """Return the elements between two positions, both included."""
        return ask(as_it_is, b"LRANGE", name, start, end)

    @Method
    def lset(self, name: Word, index: int, value: Value) -> Operation[bool]:
        """Set the element at a position."""
        return ask(done, b"LSET", name, index, value)

    @Method
    def ltrim(self, name: Word, start: int, end: int) -> Operation[bool]:
        """Keep only the elements between two positions, both included."""
        return ask(done, b"LTRIM", name, start, end)

    @Method
    def lrem(self, name: Word, count: int, value: Value) -> Operation[int]:
        """Remove the first `count` elements of a value, the last ones if it is negative, all with 0; return
        how many."""
        return ask(as_it_is, b"LREM", name, count, value)

    @Method
    def linsert(self, name: Word, where: str, refvalue: Value, value: Value) -> Operation[int]:
        """Insert an element `BEFORE` or `AFTER` the first one of a value; return the new length, or -1."""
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
        """Return the position of an element of a value, or None; with a count a list of several."""
        return ask(as_it_is, b"LPOS", name, value, *options(RANK=rank, COUNT=count, MAXLEN=maxlen))
