"""The keyspace event `keymiss`, which is published before a read's handler runs.

All other keyspace events of a command are published by its handler, with `Keyspace.notify`.
"""

from __future__ import annotations

from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.event_classes import MISS
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.key_specs import key_places


def notify_misses(space: Keyspace, argv: list[bytes]) -> None:
    """Publish `keymiss` for each missing key of a read, on the node that answers the read."""
    command = lookup(argv[0])
    if command is not None and command.name not in (b"OBJECT", b"BLMPOP"):
        space.observed.reading = False  # keep the checks below out of the keyspace hit and miss counts
        for place in key_places(command.specs, argv):
            if space.header(argv[place]) is None:
                space.notify(MISS, b"keymiss", argv[place])
        space.observed.reading = True
