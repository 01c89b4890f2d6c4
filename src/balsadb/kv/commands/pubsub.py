"""PUBLISH and SPUBLISH, which go through the log, and the commands of subscribers."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.local import local, sub
from balsadb.kv.commands.spec import Kind
from balsadb.kv.protocol.errors import SYNTAX_ERROR
from balsadb.kv.protocol.event_classes import parse_classes
from balsadb.kv.protocol.reply import OK, Publication, PublishCount, Reply
from balsadb.kv.state.keyspace import Keyspace

_pubsub = Family("pubsub", "pubsub")


def _publish(space: Keyspace, argv: list[bytes], shard: bool) -> Reply:
    space.spend(sum(len(word) for word in argv))
    message = Publication(argv[1], argv[2], shard)
    space.observed.messages.append(message)
    return PublishCount(message)


@_pubsub.command("PUBLISH", 3, "2.0.0", "pubsub loading stale fast", "", "channel message", kind=Kind.WRITE)
def publish(space: Keyspace, argv: list[bytes]) -> Reply:
    """Publish a message to a channel, and return the number of its subscribers on this node."""
    return _publish(space, argv, False)


@_pubsub.command(
    "SPUBLISH",
    3,
    "7.0.0",
    "pubsub loading stale fast",
    "1:not_key",
    "shardchannel message",
    kind=Kind.WRITE,
)
def spublish(space: Keyspace, argv: list[bytes]) -> Reply:
    """Publish a message to a shard channel, and return the number of its subscribers on this node."""
    return _publish(space, argv, True)


@_pubsub.command("CONFIG.EVENTS", 2, "0.1.0", "admin no_multi", "", "classes", kind=Kind.WRITE)
def choose_events(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: set which classes of keyspace events are published."""
    classes = parse_classes(argv[1])
    if classes is None:
        return SYNTAX_ERROR
    space.choose_events(classes)
    return OK


_FLAGS: Final = b"pubsub noscript loading stale"

COMMANDS: Final = [
    *_pubsub.commands,
    *(
        local(
            name,
            arity,
            _FLAGS,
            summary,
            group=b"pubsub",
            since=since,
            categories=b"pubsub slow",
            syntax=syntax,
            keys=b"1..-1:not_key" if name.startswith(b"S") and b"shard" in syntax else b"",
        )
        for name, arity, since, syntax, summary in (
            (b"SUBSCRIBE", -2, b"2.0.0", b"channel [channel ...]", b"Listen to channels"),
            (
                b"UNSUBSCRIBE",
                -1,
                b"2.0.0",
                b"[channel [channel ...]]",
                b"Listen no more to channels, or to none",
            ),
            (b"PSUBSCRIBE", -2, b"2.0.0", b"pattern [pattern ...]", b"Listen to all channels that match"),
            (
                b"PUNSUBSCRIBE",
                -1,
                b"2.0.0",
                b"[pattern [pattern ...]]",
                b"Listen no more to patterns, or to none",
            ),
            (b"SSUBSCRIBE", -2, b"7.0.0", b"shardchannel [shardchannel ...]", b"Listen to shard channels"),
            (
                b"SUNSUBSCRIBE",
                -1,
                b"7.0.0",
                b"[shardchannel [shardchannel ...]]",
                b"Listen no more to shard channels, or to none",
            ),
        )
    ),
    local(
        b"PUBSUB",
        -2,
        b"",
        b"Say who listens at this node",
        group=b"pubsub",
        since=b"2.8.0",
        categories=b"slow",
        subcommands=(
            sub(
                b"CHANNELS",
                -2,
                b"pubsub loading stale",
                b"Return the channels with subscribers",
                b"pubsub slow",
            ),
            sub(b"HELP", 2, b"loading stale", b"Print the subcommands"),
            sub(b"NUMPAT", 2, b"pubsub loading stale", b"Return the number of patterns", b"pubsub slow"),
            sub(
                b"NUMSUB", -2, b"pubsub loading stale", b"Return how many listen to channels", b"pubsub slow"
            ),
            sub(
                b"SHARDCHANNELS",
                -2,
                b"pubsub loading stale",
                b"Do the same for shard channels",
                b"pubsub slow",
            ),
            sub(
                b"SHARDNUMSUB", -2, b"pubsub loading stale", b"Do the same for shard channels", b"pubsub slow"
            ),
        ),
    ),
]
