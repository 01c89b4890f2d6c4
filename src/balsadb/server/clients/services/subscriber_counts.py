"""Counts the subscribers of the other nodes, for PUBLISH and PUBSUB.

Nodes report changes of their counts to each other directly, not through the log, so that subscribing costs no
disk write. A report is sent before the confirmations of its subscriptions. Reports are numbered, and a node
that has missed one asks for all counts again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from balsadb.protocol.glob import PATTERN_BYTES_MAX
from balsadb.protocol.reply import Publication
from balsadb.raft.types import NodeId
from balsadb.replica.messages import CHANNEL_BYTES_MAX, SubscriberReport
from balsadb.server.clients.services.patterns import Patterns
from balsadb.server.clients.services.subscriptions import (
    NODE_BYTES_MAX,
    SUBSCRIPTION_BYTES,
    Kind,
    Subscriptions,
)

STEP_SECONDS: Final = 0.05
REPORT_STEPS: Final = 10
"""A node reports at least once in this many steps, which shows that it is alive."""
SILENT_STEPS_MAX: Final = 60
"""The subscribers of a node that has not reported for this many steps are no longer counted."""
REPORT_BYTES_HIGH: Final = 256 * 1024
"""A report ends at this size, and the rest follows a step later, so that it does not hold up Raft."""
_COUNT_BYTES: Final = 64
"""What a count adds to a report's size besides its name. It is high, to bound the receiver's work too."""

type _Key = tuple[int, bytes]
"""The `Kind` and name of a channel or pattern."""


class _Receiver:
    """What another node has yet to be told."""

    def __init__(self) -> None:
        self.sequence = 0
        self.unsent: dict[_Key, None] = {}
        self.is_fresh = False
        """True if the next report is the first of a complete set of counts."""
        self.is_behind = False
        """True if the last report was cut short."""
        self.silent_steps = 0


class _Sender:
    """What another node has reported."""

    def __init__(self, boot: int) -> None:
        self.boot = boot
        self.sequence = 0
        self.counts: dict[_Key, int] = {}
        self.bytes = 0
        self.silent_steps = 0
        self.has_gap = False


class SubscriberCounts:
    """Exchanges subscriber counts with the other nodes, and adds theirs to this node's."""

    def __init__(
        self,
        local: Subscriptions,
        node: NodeId,
        boot: int,
        peers: Callable[[], Iterable[NodeId]],
        send: Callable[[SubscriberReport], None],
    ) -> None:
        """`peers` returns the nodes that take reports."""
        self._local = local
        self._node = node
        self._boot = boot
        self._peers = peers
        self._send = send
        self._receivers: dict[NodeId, _Receiver] = {}
        self._senders: dict[NodeId, _Sender] = {}
        self._totals: dict[int, dict[bytes, int]] = {kind: {} for kind in Kind}
        """The subscribers of all other nodes, by kind and name."""
        self._patterns = Patterns()
        self._steps = 0

    # ----------------------------------------------------------------- sending

    def flush(self) -> None:
        """Report the counts that have changed. Call it before sending replies to clients."""
        changed, self._local.changed = self._local.changed, {}
        for peer, receiver in self._receivers.items():
            receiver.unsent.update(changed)
            if not receiver.is_behind:
                self._report(peer, receiver)

    def step(self) -> None:
        """Send the reports that are due, and forget nodes that have fallen silent."""
        self._steps += 1
        for peer, sender in list(self._senders.items()):
            sender.silent_steps += 1
            if sender.silent_steps > SILENT_STEPS_MAX:
                self.forget(peer)
        known, self._receivers = self._receivers, {}
        for peer in self._peers():
            receiver = self._receivers[peer] = known.get(peer) or self._begin(_Receiver())
            receiver.silent_steps += 1
            if receiver.unsent or receiver.is_fresh or self._steps % REPORT_STEPS == 0:
                self._report(peer, receiver)

    def is_settled(self) -> bool:
        """Tell whether every peer has been told all counts, so that the next steps are not urgent."""
        is_starting = self._steps < SILENT_STEPS_MAX
        return not (is_starting or any(one.unsent or one.is_fresh for one in self._receivers.values()))

    def _begin(self, receiver: _Receiver) -> _Receiver:
        receiver.unsent = dict.fromkeys(
            [(int(kind), name) for kind in Kind for name in self._local.names(kind)]
        )
        receiver.is_fresh = True
        return receiver

    def _report(self, peer: NodeId, receiver: _Receiver) -> None:
        counts: list[tuple[int, bytes, int]] = []
        size = 0
        while receiver.unsent and size < REPORT_BYTES_HIGH:
            (kind, name), _ = receiver.unsent.popitem()
            if len(name) <= CHANNEL_BYTES_MAX:
                counts.append((kind, name, self._local.listeners(Kind(kind), name)))
                size += _COUNT_BYTES + len(name)
        sender = self._senders.get(peer)
        receiver.sequence += 1
        report = SubscriberReport(
            self._node,
            peer,
            0,
            boot=self._boot,
            sequence=receiver.sequence,
            fresh=receiver.is_fresh,
            missed=sender is None or sender.has_gap,
            counts=tuple(counts),
        )
        receiver.is_fresh, receiver.is_behind = False, bool(receiver.unsent)
        self._send(report)

    # --------------------------------------------------------------- receiving

    def take(self, report: SubscriberReport) -> None:
        """Take in another node's report."""
        peer = report.source
        receiver = self._receivers.get(peer)
        if receiver is not None:
            receiver.silent_steps = 0
        if report.missed and receiver is not None and not receiver.is_behind:
            self._begin(receiver)
        sender = self._senders.get(peer)
        if sender is None or report.fresh or sender.boot != report.boot:
            self.forget(peer)
            sender = self._senders[peer] = _Sender(report.boot)
            sender.has_gap = not report.fresh
        elif report.sequence != sender.sequence + 1:
            sender.has_gap = True
        sender.sequence, sender.silent_steps = report.sequence, 0
        for kind, name, count in report.counts:
            self._set(sender, (kind, name), count)

    def silent_peers(self) -> list[NodeId]:
        """Return the nodes whose reports are overdue. Raft tells a follower nothing about the others."""
        return [peer for peer, one in self._receivers.items() if one.silent_steps > SILENT_STEPS_MAX]

    def forget(self, peer: NodeId) -> None:
        """Stop counting a node's subscribers. If it is alive, it is asked for all its counts again."""
        sender = self._senders.pop(peer, None)
        if sender is not None:
            for key in list(sender.counts):
                self._set(sender, key, 0)

    def _set(self, sender: _Sender, key: _Key, count: int) -> None:
        kind, name = key
        size = SUBSCRIPTION_BYTES + len(name)
        former = sender.counts.pop(key, 0)
        sender.bytes -= size if former else 0
        if sender.bytes + size > NODE_BYTES_MAX or (kind == Kind.PATTERN and len(name) > PATTERN_BYTES_MAX):
            count = 0  # no node accepts such a subscription
        if count:
            sender.counts[key] = count
            sender.bytes += size
        totals = self._totals[kind]
        if total := totals.pop(name, 0) + count - former:
            totals[name] = total
        if kind == Kind.PATTERN and not total:
            self._patterns.discard(name)
        elif kind == Kind.PATTERN:
            self._patterns.add(name)

    # ---------------------------------------------------------------- counting

    def count_receivers(self, messages: Iterable[Publication]) -> None:
        """Add the other nodes' subscribers to the receivers of published messages."""
        counts: dict[bytes, int] = {}
        for message in messages:
            channel = message.channel
            if not message.is_counted:
                continue
            if message.shard:
                message.receivers += self._totals[Kind.SHARD].get(channel, 0)
                continue
            if channel not in counts:
                counts[channel] = self._totals[Kind.CHANNEL].get(channel, 0)
                for pattern in self._patterns.matching(channel):
                    counts[channel] += self._totals[Kind.PATTERN][pattern]
            message.receivers += counts[channel]

    def names(self, kind: Kind) -> Collection[bytes]:
        """Return the channels or patterns that have subscribers on any node."""
        return dict.fromkeys([*self._local.names(kind), *self._totals[kind]])

    def listeners(self, kind: Kind, name: bytes) -> int:
        """Return how many clients of all nodes subscribe to a channel."""
        return self._local.listeners(kind, name) + self._totals[kind].get(name, 0)
