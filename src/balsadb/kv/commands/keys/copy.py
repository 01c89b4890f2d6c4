"""COPY and OBJECT, which work on keys of any type."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.crossing import reach
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.keys.data_types import DATA_TYPES
from balsadb.kv.commands.keys.databases import database_number
from balsadb.kv.commands.keys.value_copies import copy_key
from balsadb.kv.commands.needs import Shallow
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.spec import Kind
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shallow_reads import shallow_record
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE
from balsadb.protocol.errors import USES_NOT_COUNTED, unknown_subcommand, wrong_arity
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, Reply, Status

_generic = Family("generic")

_SAME: Final = ErrorReply(b"ERR source and destination objects are the same")


@_generic.command(
    "COPY",
    -3,
    "6.2.0",
    "write denyoom",
    "1:RO access; 2:OW update",
    "source destination [DB destination-db] [REPLACE]",
)
def copy(space: Keyspace, argv: list[bytes]) -> Reply:
    """Copy a key with its expiry time; return 1 if it was copied."""
    database, replace = space.database, False
    for option, values in each_option(argv[3:], {b"DB": 1, b"REPLACE": 0}):
        if option == b"DB":
            database = database_number(values[0])
        else:
            replace = True
    if database == space.database and argv[1] == argv[2]:
        return _SAME
    reach(space, b"COPY", space.database, database)
    if not copy_key(space, argv[1], argv[2], database, replace):
        return 0
    space.notify(events.GENERIC, b"copy_to", argv[2], new=True, database=database)
    return 1


# --------------------------------------------------------------------- OBJECT

OBJECT: Final = (
    sub(
        "ENCODING", 3, "readonly", "Return how Redis would keep the value", "keyspace read slow", syntax="key"
    ),
    sub(
        "FREQ", 3, "readonly", "Return how often this node saw a key used", "keyspace read slow", syntax="key"
    ),
    sub("HELP", 2, "loading stale", "Print the subcommands", "keyspace slow"),
    sub(
        "IDLETIME", 3, "readonly", "Fail, since times of use are not kept", "keyspace read slow", syntax="key"
    ),
    sub("REFCOUNT", 3, "readonly", "Return 1", "keyspace read slow", syntax="key"),
)
_NOT_KEPT: Final = {
    b"FREQ": USES_NOT_COUNTED,  # a node that counts accesses replaces this reply
    b"IDLETIME": ErrorReply(b"ERR idle time not tracked: a key's time of last use is not kept"),
}
_SMALL_ITEMS: Final = 128
_SMALL_BYTES: Final = 44


def object_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `OBJECT ENCODING | FREQ | IDLETIME | REFCOUNT key`."""
    name = argv[1].upper() if len(argv[1]) <= NAME_BYTES_MAX else b""
    if name not in {subcommand.name for subcommand in OBJECT}:
        return unknown_subcommand(b"OBJECT", argv[1])
    if name == b"HELP":
        lines = [b"OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
        for subcommand in OBJECT:
            lines += [subcommand.name, b"    %b." % subcommand.summary]
        return [Status(line) for line in lines]
    if len(argv) != 3:
        return wrong_arity(b"object|" + name)
    record = shallow_record(space, argv[2], is_use=False)
    if record is None:
        return None
    if name in _NOT_KEPT and space.features.unknown_uses:
        return _NOT_KEPT[name]
    if name != b"ENCODING":
        return int(name == b"REFCOUNT")
    value = record[VALUE]
    if isinstance(value, Collection):
        return DATA_TYPES[value.kind].encodings[value.count > _SMALL_ITEMS]
    if len(value) > _SMALL_BYTES:
        return b"raw"
    text = space.records.value(space.name(argv[2]))
    assert isinstance(text, bytes)
    return b"embstr" if integer(text) is None else b"int"


_generic.command(
    "OBJECT",
    -2,
    "2.2.3",
    "",
    "2:RO",
    summary="Inspect a key's encoding and other Redis object metadata",
    handler=object_,
    kind=Kind.READ,
    prefetch=Shallow(),
    subcommands=OBJECT,
)


COMMANDS: Final = _generic.commands
