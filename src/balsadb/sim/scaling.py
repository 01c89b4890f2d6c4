"""Scales down the limits for large entries, requests and reads, so that a run's small data reaches them."""

from __future__ import annotations

import random

from msgspec import structs

from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import ByProtocol, MapReply, Pairs, Reply, SetReply, Streamed
from balsadb.replica.limits import ReplicaOptions


def draw_limits(rng: random.Random) -> Limits:
    """Return tiny limits on an entry's bytes and work, and on a step of background work (rule S5).

    Entries then often end early, and their origin must propose the remaining commands again. Most values
    count as large, and are stored apart from their keys.
    """
    entry_bytes = rng.choice((15, 60, 400))
    work = rng.choice((1, 1_000))
    inline = rng.choice((0, 6, 40))
    return Limits(
        entry_bytes=entry_bytes, entry_work=work, measured_keys=2, step_work=work, inline_bytes=inline
    )


def scale_options(options: ReplicaOptions, rng: random.Random, is_bulk: bool) -> ReplicaOptions:
    """Return `options` with tiny thresholds for large requests and long reads.

    Even small requests are then logged in parts (rule P8), short reads run on read views (rule R6), and
    all arithmetic runs in a worker (rule R8).
    """
    large_bytes, large_commands = rng.choice((40, 600)), rng.choice((2, 4, 200))
    part_bytes = 20_000 if is_bulk else rng.choice((100, 500))
    return structs.replace(
        options,
        large_bytes=large_bytes,
        large_commands=large_commands,
        part_bytes=part_bytes,
        # As many parts may queue up as in production. A longer queue could outlast the liveness phase.
        large_bytes_max=part_bytes * (options.large_bytes_max // options.part_bytes),
        long_read_units=rng.choice((0, 8, 40)),
        offloaded_units=0,
        streamed_bytes=1,
        small_read_bytes=100,
        later_reads_bytes_max=rng.choice((200, 20_000)),
    )


def collected(reply: Reply) -> Reply:
    """Return a reply as its client receives it, by reading all chunks of a streamed one."""
    if isinstance(reply, ByProtocol):
        return ByProtocol(collected(reply.resp2), collected(reply.resp3))
    if isinstance(reply, MapReply):
        return MapReply([(key, collected(value)) for key, value in reply.pairs])
    if isinstance(reply, list):
        return [collected(item) for item in reply]
    if not isinstance(reply, Streamed):
        return reply
    whole, chunks = reply.shape, list(reply.chunks)
    if isinstance(whole, (MapReply, Pairs)):
        pairs = [pair for chunk in chunks if isinstance(chunk, (MapReply, Pairs)) for pair in chunk.pairs]
        assert len(pairs) == reply.count
        return type(whole)(pairs)
    lists = [chunk.items if isinstance(chunk, SetReply) else chunk for chunk in chunks]
    items = [item for some in lists if isinstance(some, list) for item in some]
    assert len(items) == reply.count
    return SetReply(items) if isinstance(whole, SetReply) else items
