"""PUBLISH and SPUBLISH, which go through the log, and the declarations of SUBSCRIBE and related commands."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.spec import Kind
from balsadb.kv.protocol.event_classes import parse_classes
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.reply import OK, ErrorReply, Publication, PublishCount, Reply

_pubsub = Family("pubsub")
_local = Family("pubsub", level=1)

SENTINEL_CHANNELS: Final = frozenset(
    b"""
+switch-master +sdown -sdown +odown -odown +reset-master +reboot +monitor -monitor +set +tilt -tilt
+slave +sentinel -dup-sentinel +sentinel-address-switch +sentinel-address-update +sentinel-invalid-addr
+new-epoch +config-update-from +role-change -role-change +convert-to-slave +fix-slave-config
+redirect-to-master +try-failover +vote-for-leader +elected-leader +selected-slave +promoted-slave
+slave-reconf-sent +slave-reconf-sent-be +slave-reconf-inprog +slave-reconf-done -slave-reconf-sent-timeout
+no-good-slave +failover-detected +failover-state-select-slave +failover-state-send-slaveof-noone
+failover-state-wait-promotion +failover-state-reconf-slaves +failover-end +failover-end-for-timeout
-failover-abort-not-elected -failover-abort-no-good-slave -failover-abort-slave-timeout
""".split()
)
"""The channels on which a Sentinel announces events. Its clients connect to whatever address they hear there,
so from feature level 4 on no client may publish on them. Changing this set needs a new feature level."""
_OF_SENTINEL: Final = ErrorReply(b"ERR only nodes publish on the channels of Sentinel events")


def _publish(space: Keyspace, argv: list[bytes], shard: bool) -> Reply:
    if argv[1] in SENTINEL_CHANNELS and space.features.reserved_channels:
        return _OF_SENTINEL
    space.spend(sum(len(word) for word in argv))
    message = Publication(argv[1], argv[2], shard, space.database)
    message.is_counted = True
    space.observed.messages.append(message)
    space.elements += 2
    return PublishCount(message)


@_pubsub.command("PUBLISH", 3, "2.0.0", "pubsub loading stale fast", "", "channel message", kind=Kind.WRITE)
def publish(space: Keyspace, argv: list[bytes]) -> Reply:
    """Publish a message to a channel, and return the number of its subscribers."""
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
    """Publish a message to a shard channel, and return the number of its subscribers."""
    return _publish(space, argv, True)


@_pubsub.command("CONFIG.EVENTS", 2, "0.1.0", "admin no_multi", "", "classes", kind=Kind.WRITE)
def choose_events(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: set which classes of keyspace events are published."""
    classes = parse_classes(argv[1])
    if classes is None:
        return SYNTAX_ERROR
    space.choose_events(classes)
    return OK


PUBSUB: Final = (
    sub(
        "CHANNELS",
        -2,
        "pubsub loading stale",
        "List the channels that have subscribers",
        "pubsub slow",
    ),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub(
        "NUMPAT",
        2,
        "pubsub loading stale",
        "Return the number of distinct patterns subscribed to",
        "pubsub slow",
    ),
    sub(
        "NUMSUB",
        -2,
        "pubsub loading stale",
        "Return the number of subscribers for each given channel",
        "pubsub slow",
    ),
    sub(
        "SHARDCHANNELS",
        -2,
        "pubsub loading stale",
        "List the shard channels that have subscribers",
        "pubsub slow",
    ),
    sub(
        "SHARDNUMSUB",
        -2,
        "pubsub loading stale",
        "Return the number of subscribers for each given shard channel",
        "pubsub slow",
    ),
)

_local.command(
    "SUBSCRIBE",
    -2,
    "2.0.0",
    "pubsub noscript loading stale",
    "",
    "channel [channel ...]",
    "Subscribe to channels",
)
_local.command(
    "UNSUBSCRIBE",
    -1,
    "2.0.0",
    "pubsub noscript loading stale",
    "",
    "[channel [channel ...]]",
    "Unsubscribe from the given channels, or from all if none is given",
)
_local.command(
    "PSUBSCRIBE",
    -2,
    "2.0.0",
    "pubsub noscript loading stale",
    "",
    "pattern [pattern ...]",
    "Subscribe to all channels that match the given patterns",
)
_local.command(
    "PUNSUBSCRIBE",
    -1,
    "2.0.0",
    "pubsub noscript loading stale",
    "",
    "[pattern [pattern ...]]",
    "Unsubscribe from the given patterns, or from all if none is given",
)
_local.command(
    "SSUBSCRIBE",
    -2,
    "7.0.0",
    "pubsub noscript loading stale",
    "1..-1:not_key",
    "shardchannel [shardchannel ...]",
    "Subscribe to shard channels",
)
_local.command(
    "SUNSUBSCRIBE",
    -1,
    "7.0.0",
    "pubsub noscript loading stale",
    "1..-1:not_key",
    "[shardchannel [shardchannel ...]]",
    "Unsubscribe from the given shard channels, or from all if none is given",
)
_local.command(
    "PUBSUB", -2, "2.8.0", "", summary="Inspect the cluster's Pub/Sub subscriptions", subcommands=PUBSUB
)

COMMANDS: Final = [*_pubsub.commands, *_local.commands]
