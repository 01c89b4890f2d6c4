"""Clients that keep every reply until they are told otherwise, and know nothing of the server's insides."""

from __future__ import annotations

import io
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from balsadb.resp.decode import encode_command

ALL = b"*"
"""Stands for the message that all keys have changed."""


class Push(list):
    """A message of RESP3."""


class Refusal(bytes):
    """An error reply."""


def _frame(stream: io.BytesIO) -> Any:
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise EOFError
    kind, text = line[:1], line[1:-2]
    if kind == b"_" or line in (b"$-1\r\n", b"*-1\r\n"):
        return None
    if kind in b"*>%":
        items = [_frame(stream) for _ in range(int(text) * (2 if kind == b"%" else 1))]
        return Push(items) if kind == b">" else items
    if kind == b"$":
        if len(data := stream.read(int(text) + 2)) < int(text) + 2:
            raise EOFError
        return data[:-2]
    return Refusal(text) if kind == b"-" else text


class Connection:
    """Passes each reply to the function that came with its command, and each invalidation to `on_told`."""

    def __init__(self, site, node: int, resp3: bool) -> None:
        self._socket = site.connect(node)
        self._unread = b""
        self._unsent: list[bytes] = []
        self.waiting: deque[Callable[[Any], None] | None] = deque()
        self.on_told: Callable[[list[bytes]], None] | None = None
        for words in self._socket.use_resp3() if resp3 else []:
            self.queue(words)

    def queue(self, words: list[bytes], then: Callable[[Any], None] | None = None) -> None:
        self._unsent.append(encode_command(words))
        self.waiting.append(then)

    def send(self) -> None:
        self._socket.send(b"".join(self._unsent))
        self._unsent.clear()

    def poll(self) -> None:
        if not (data := self._socket.receive()):
            return
        stream, self._unread = io.BytesIO(self._unread + data), b""
        while True:
            start = stream.tell()
            try:
                frame = _frame(stream)
            except EOFError:
                self._unread = stream.getvalue()[start:]
                return
            if isinstance(frame, Push) or (isinstance(frame, list) and frame[:1] == [b"message"]):
                self.on_told(frame[-1] or [ALL])
            elif (then := self.waiting.popleft()) is not None:
                then(frame)
            else:
                assert not isinstance(frame, Refusal), frame


class Options(NamedTuple):
    """Those of CLIENT TRACKING."""

    mode: bytes
    """BCAST, OPTIN, OPTOUT or nothing."""
    prefixes: tuple[bytes, ...]
    no_loop: bool
    redirect: int
    """The protocol of the connection that gets the messages instead, or 0."""


class Call(NamedTuple):
    """A command. One that reads has a value in its reply for each key."""

    words: list[bytes]
    reads: tuple[bytes, ...] = ()
    writes: tuple[bytes, ...] = ()


class Cache:
    """A client with CLIENT TRACKING."""

    def __init__(self, site, node: int, database: int, options: Options) -> None:
        self.name = f"a client of node {node + 1} in database {database} with {options}"
        self.database, self.options = database, options
        self.copies: dict[bytes, set[bytes | None]] = {}
        """For each key, what the replies since its last invalidation have said."""
        self.wanted: set[bytes] = set()
        """The keys that it has asked the server to track."""
        self.told: list[bytes] = []
        self._overtaken: list[set[bytes]] = []
        """For each unanswered read, the keys that were invalidated meanwhile over the other connection."""
        self.connection = self.listener = Connection(site, node, options.redirect != 2)
        words = [b"CLIENT", b"TRACKING", b"ON", *options.mode.split()]
        words += [word for prefix in options.prefixes for word in (b"PREFIX", prefix)]
        words += [b"NOLOOP"] * options.no_loop
        if options.redirect:
            self.listener = Connection(site, node, options.redirect == 3)
            self.listener.queue([b"CLIENT", b"ID"], lambda number: words.extend([b"REDIRECT", number]))
            if options.redirect == 2:
                self.listener.queue([b"SUBSCRIBE", b"__redis__:invalidate"])
            self.listener.send()
            site.wait(lambda: self.listener.poll() or not self.listener.waiting)
        self.listener.on_told = self._drop
        self.connection.queue([b"SELECT", b"%d" % database])
        self.connection.queue(words)
        self.connection.send()

    def covers(self, key: bytes) -> bool:
        """Tell whether the options let the server track a key."""
        return key.startswith(self.options.prefixes or b"")

    def queue(self, calls: list[Call], keeps: bool) -> None:
        """Queue a command, or several as a transaction. `keeps` is a wish, which only some modes can have."""
        connection, mode = self.connection, self.options.mode
        if mode == (b"OPTIN" if keeps else b"OPTOUT"):
            connection.queue([b"CLIENT", b"CACHING", b"YES" if keeps else b"NO"])
        keeps = keeps or not mode.startswith(b"OPT")
        if keeps:
            self.wanted.update(key for call in calls for key in call.reads)
        self._overtaken.append(set())
        if len(calls) == 1:
            connection.queue(calls[0].words, lambda reply: self._take(calls, [reply], keeps))
            return
        for words in [[b"MULTI"], *(call.words for call in calls)]:
            connection.queue(words)
        connection.queue([b"EXEC"], lambda replies: self._take(calls, replies, keeps))

    def _take(self, calls: list[Call], replies: Any, keeps: bool) -> None:
        overtaken = self._overtaken.pop(0)
        if isinstance(replies, Refusal):
            return
        for call, reply in zip(calls, replies, strict=True):
            if self.options.no_loop:
                for key in call.writes:
                    self.copies.pop(key, None)
            if call.reads and keeps and not isinstance(reply, Refusal):
                values = reply if isinstance(reply, list) else [reply]
                for key, value in zip(call.reads, values, strict=True):
                    if self.covers(key) and not {key, ALL} & overtaken:
                        self.copies.setdefault(key, set()).add(value)

    def _drop(self, keys: list[bytes]) -> None:
        self.told += keys
        if self.options.redirect:
            for overtaken in self._overtaken:
                overtaken.update(keys)
        for key in list(self.copies) if keys == [ALL] else keys:
            self.copies.pop(key, None)
