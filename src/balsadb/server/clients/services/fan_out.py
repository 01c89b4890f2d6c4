"""Sorts the messages of one turn by subscription, so that subscribers share the work for a burst."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain
from operator import itemgetter
from typing import Final

from balsadb.kv.protocol.reply import Publication, Push, Reply
from balsadb.resp.encode import encode_reply

PIECE_BYTES: Final = 32 * 1024
"""Short messages are joined up to this size. A slow subscriber's queue only refers to the pieces."""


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
        self._pieces: dict[tuple[tuple[S, ...], bool], list[bytes]] = {}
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

    def encoded(self, subscriptions: tuple[S, ...], resp3: bool) -> list[bytes]:
        """Return those pushes as bytes. Clients with equal subscriptions get the same objects."""
        pieces = self._pieces.get((subscriptions, resp3))
        if pieces is None:
            runs: list[list[bytes]] = []
            size = PIECE_BYTES
            for _, items in self.in_order(subscriptions):
                data = encode_reply(Push(items), resp3)
                if size + len(data) > PIECE_BYTES:
                    runs.append([])
                    size = 0
                runs[-1].append(data)
                size += len(data)
            pieces = self._pieces[subscriptions, resp3] = [b"".join(run) for run in runs]
        return pieces
