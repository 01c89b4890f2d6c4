"""Writes batches as releases did at any feature level, for the tests of their replay."""

import msgspec

from balsadb.kv.protocol import batch
from balsadb.kv.protocol.features import NEWEST

LEVELS = tuple(range(3, NEWEST + 1))
"""Those to which a cluster could rise. It begins at level 0."""


def encode_batch(node, boot, sequence, commands, callers=(), level=0) -> bytes:
    if level >= LEVELS[0]:
        return batch.encode_batch(node, boot, sequence, commands, callers, level)
    if callers:
        named = [(caller.start, caller.count, caller.user, caller.born) for caller in callers]
        return b"\x02" + msgspec.msgpack.encode((node, boot, sequence, commands, named))
    return b"\x01" + msgspec.msgpack.encode((node, boot, sequence, commands))
