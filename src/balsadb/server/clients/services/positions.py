"""Lets a subscriber of our clients move to this node without missing or repeating a message (rule M6).

After CLERK POSITIONS, each run of messages is followed by the subscriber's position in the log. A client that
moves subscribes again, and passes its last position to CLERK RESUME. The reply has the messages since then.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from balsadb.kv.protocol.shard_map import Shard
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, MultiReply, Publication, Push, Reply, Status
from balsadb.raft.types import Index
from balsadb.replica.replica import Replica
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.patterns import Patterns
from balsadb.server.clients.services.subscriptions import WORDS, Deliver, Kind, Subscriptions, opened_at

RESUMED: Final = Status(b"RESUMED")
_NOT_KEPT: Final = ErrorReply(b"COMPACTED this node does not have the messages since the subscriber's last")

type Names = Mapping[int, Iterable[bytes]]
"""Channels and patterns, by `Kind`."""


class Position(NamedTuple):
    """A subscriber has got its messages up to `index`."""

    log: bytes
    """The shard's cluster id, or the key of a shard that was born at `index`."""
    index: Index  # type: ignore[assignment]  # it hides a method of `tuple`
    read_index: Index = 0
    opened_ms: int = 0
    """At a node that lags, the messages up to `read_index` and before this log time are not due either."""

    def encoded(self) -> bytes:
        """Return the text that a client keeps for CLERK RESUME."""
        return b"%b %d %d %d" % self


def read_position(text: bytes) -> Position | None:
    """Return the position that `Position.encoded` has made; None for any other text."""
    log, *words = text.split(b" ", 3)
    match [integer(word) for word in words]:
        case [int(index), int(read_index), int(opened_ms)]:
            return Position(log, index, read_index, opened_ms)
    return None


class Positions:
    """Tells subscribers their positions, and replays the messages that follow one."""

    def __init__(self, subscriptions: Subscriptions, replica: Replica, deliver: Deliver) -> None:
        self._subscriptions = subscriptions
        self._replica = replica
        self._deliver = deliver
        subscriptions.tell_position = self.tell

    @property
    def _log(self) -> bytes:
        return self._replica.configuration.cluster_id.hex().encode()

    def tell(self, client: ClientState) -> None:
        """Send a subscriber its position, after the messages that it was given so far."""
        self._tell(client, self._log, self._replica.messages.newest)

    def renew(self, client: ClientState) -> None:
        """Advance the position of a subscriber that gets no messages, or it would fall out of the history."""
        if client.position is not None and client.position.told < self._replica.messages.newest:
            self.tell(client)

    def hand_over(self, client: ClientState, shard: Shard) -> None:
        """Send a subscriber the start of the new shard that has its channels."""
        if shard.born <= self._replica.messages.newest:
            self._tell(client, shard.key.encode(), shard.born)

    def _tell(self, client: ClientState, log: bytes, index: Index) -> None:
        state = client.position
        if state is None or state.is_resuming or client in self._subscriptions.held:
            return
        if any(client.subscribed.values()):
            state.told = max(state.told, index)
            read_index, opened_ms = opened_at(client)
            floor = (read_index, opened_ms) if index < read_index else (0, 0)
            position = Position(log, index or state.told, *floor)
            self._deliver(client, b"-%b\r\n" % _notice(client, position))

    def pause(self, client: ClientState) -> None:
        """Give a subscriber no messages until `resume`."""
        assert client.position is not None
        client.position.is_resuming = True
        self._subscriptions.held.pop(client, None)

    def resume(
        self, client: ClientState, position: Position | None, added: Names, age_ms: int, read: Reply
    ) -> Reply:
        """Return the messages that a paused subscriber has missed, given the reply to a read barrier.

        The client has asked for the `added` subscriptions `age_ms` before it connected, and has no
        confirmation yet. They begin at that time, as far as the history goes back.
        """
        history, state = self._replica.messages, client.position
        assert state is not None
        state.is_resuming = False
        if isinstance(read, ErrorReply):
            return read
        start = history.oldest if position is None else self._start(position)
        if not history.oldest <= start <= history.newest:
            return _NOT_KEPT
        read_index, opened_ms = opened_at(client)
        added_start = max(start, history.index_at(opened_ms - age_ms)) if read_index else history.newest
        replies: list[Reply] = [RESUMED]
        missed = _matching(client.subscribed, history.after(added_start if position is None else start))
        due = (one for one in missed if one[0] > added_start or one[2] not in added.get(one[1], ()))
        log = self._log
        for index, messages in groupby(due, key=lambda one: one[0]):
            replies += [push for *_, push in messages]
            replies.append(ErrorReply(_notice(client, Position(log, index))))
        replies.append(ErrorReply(_notice(client, Position(log, history.newest))))
        state.told = history.newest
        if client.subscribed_since is not None:
            client.subscribed_since.replies = [None]  # all further messages are due, whatever their time
        return MultiReply(replies)

    def _start(self, position: Position) -> Index:
        """Return the index after which a subscriber's messages are due; -1 if it comes from another log."""
        shard = self._replica.view.shards.map.itself
        is_from_parent = (position.log, position.index) == (shard.key.encode(), shard.born)
        if position.log != self._log and not is_from_parent:
            return -1
        history = self._replica.messages
        opened = history.index_at(position.opened_ms - 1)
        # The history can't tell which of the entries before its first message were due.
        return max(position.index, min(position.read_index, opened if opened > history.oldest else 0))


def _notice(client: ClientState, position: Position) -> bytes:
    return b"%bPOSITION %b" % (client.tag, position.encoded())


def _matching(names: Names, messages: list[Publication]) -> list[tuple[Index, Kind, bytes, Push]]:
    """Return the messages for some subscriptions, each with its index and its subscription."""
    subscribed = Patterns(names.get(Kind.PATTERN, ()))
    patterns = {one: subscribed.matching(one) for one in {*map(attrgetter("channel"), messages)}}
    found: list[tuple[Index, Kind, bytes, Push]] = []
    for message in messages:
        kind, channel = Kind.SHARD if message.shard else Kind.CHANNEL, message.channel
        if channel in names.get(kind, ()):
            found.append((message.index, kind, channel, Push([WORDS[kind][2], channel, message.content])))
        for pattern in () if message.shard else patterns[channel]:
            push = Push([b"pmessage", pattern, channel, message.content])
            found.append((message.index, Kind.PATTERN, pattern, push))
    return found
