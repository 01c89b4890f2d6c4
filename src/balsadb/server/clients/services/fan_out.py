"""Sorts the messages of one turn by subscription, so that subscribers share the work for a burst."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from operator import itemgetter
from typing import Final

from balsadb.protocol.reply import Publication, Push, Reply
from balsadb.resp.encode import encode_pieces, encode_reply

PIECE_BYTES: Final = 32 * 1024
"""Short messages are joined up to this size. A slow subscriber's queue only refers to the pieces."""
ENCODED_BYTES_MAX: Final = 32 * 1024 * 1024
"""What one turn encodes and writes at once. Further messages are encoded as each subscriber takes them."""


class Unencoded:
    """Pushes that still share their contents with those of other subscribers."""

    def __init__(self, pushes: list[list[Reply]], resp3: bool) -> None:
        self._pushes = pushes
        self._resp3 = resp3
        self._size = sum(len(word) for items in pushes for word in items if isinstance(word, bytes))

    def __len__(self) -> int:
        return self._size

    def __bytes__(self) -> bytes:
        return b"".join(self.pieces())

    def pieces(self) -> Iterator[bytes]:
        """Encode the pushes, in pieces."""
        for items in self._pushes:
            yield from encode_pieces(Push(items), self._resp3)


class FanOut[S]:
    """Some messages, each under the subscriptions that it matches."""

    def __init__(
        self,
        messages: Iterable[Publication],
        matching: Callable[[bytes, bool], list[tuple[S, list[Reply]]]],
    ) -> None:
        """`matching` gives a channel's subscriptions, each with the words before a message's content."""
        self.due: dict[S, list[tuple[int, Publication, list[Reply]]]] = {}
        """For each subscription, its messages with their places in the order of delivery, and their words."""
        self._pieces: dict[tuple[tuple[S, ...], bool], tuple[list[bytes | Unencoded], int]] = {}
        """The pieces of a set of subscriptions, and the size of those that are too long for one write."""
        self._room = ENCODED_BYTES_MAX
        matches: dict[tuple[bytes, bool], list[tuple[S, list[Reply]]]] = {}
        place = 0
        for message in messages:
            channel = message.channel, message.shard
            if (found := matches.get(channel)) is None:
                found = matches[channel] = matching(*channel)
            for subscription, words in found:
                self.due.setdefault(subscription, []).append((place, message, words))
                place += 1

    def in_order(self, subscriptions: Iterable[S]) -> list[tuple[Publication, list[Reply]]]:
        """Return the messages of a client's subscriptions, each with the items of its push."""
        due = sorted(chain.from_iterable(self.due[one] for one in subscriptions), key=itemgetter(0))
        return [(message, [*words, message.content]) for _, message, words in due]

    def encoded(self, subscriptions: tuple[S, ...], resp3: bool) -> list[bytes | Unencoded]:
        """Return those pushes for a client's queue. Clients with equal subscriptions get the same objects."""
        found = self._pieces.get((subscriptions, resp3))
        if found is None or found[1] > max(0, self._room):
            found = self._pieces[subscriptions, resp3] = self._encode(subscriptions, resp3)
        else:
            self._room -= found[1]  # the kernel copies a long piece for each client
        return found[0]

    def _encode(self, subscriptions: tuple[S, ...], resp3: bool) -> tuple[list[bytes | Unencoded], int]:
        runs: list[list[bytes]] = []
        left: list[list[Reply]] = []
        size, long_bytes = PIECE_BYTES, 0
        for _, items in self.in_order(subscriptions):
            if self._room <= 0:
                left.append(items)
                continue
            data = encode_reply(Push(items), resp3)
            if size + len(data) > PIECE_BYTES:
                runs.append([])
                size = 0
            runs[-1].append(data)
            size += len(data)
            self._room -= len(data)
            long_bytes += len(data) if len(data) > PIECE_BYTES else 0
        pieces: list[bytes | Unencoded] = [b"".join(run) for run in runs]
        return [*pieces, Unencoded(left, resp3)] if left else pieces, long_bytes
