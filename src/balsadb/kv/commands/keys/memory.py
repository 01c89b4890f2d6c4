"""MEMORY USAGE. The subcommands about a node's own memory, STATS and DOCTOR, are answered in `server`."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.needs import Shallow
from balsadb.kv.commands.spec import Kind
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shallow_reads import shallow_record
from balsadb.kv.store.pages import UNKNOWN, Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.store.usage import ASSUMED_PAGE_BYTES, RECORD_BYTES
from balsadb.kv.types.sizes import LEAVES_MAX, LEAVES_MIN, size_of
from balsadb.protocol.errors import SYNTAX_ERROR, unknown_subcommand, wrong_arity
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import Reply, Status

_server = Family("server")

MEMORY: Final = (
    sub("DOCTOR", 2, "", "Say what takes more of the node's memory than it should", level=UNSHARED),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("STATS", 2, "", "Return what the node's memory is used for, in bytes", level=UNSHARED),
    sub(
        "USAGE",
        -3,
        "readonly",
        "Return about how many bytes a key takes with its value",
        "read slow",
        syntax="key [SAMPLES count]",
    ),
)
OF_NODE: Final = frozenset(one.name for one in MEMORY if one.level == UNSHARED)
"""The subcommands that the node answers locally; they are never in the log."""


def memory(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run MEMORY from the log, where all members must give the same reply."""
    return _answer(space, argv, not space.features.item_bytes)


def unlogged_memory(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run MEMORY as a read outside the log, where the reply may differ between members."""
    return _answer(space, argv, False)


def _answer(space: Keyspace, argv: list[bytes], is_legacy: bool) -> Reply:
    name = argv[1].upper() if len(argv[1]) <= NAME_BYTES_MAX else b""
    if name == b"HELP":
        lines = [b"MEMORY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
        for subcommand in MEMORY:
            if subcommand.name in OF_NODE:
                # Omit STATS and DOCTOR, which older versions don't list: a session may store the reply to
                # MEMORY HELP, so that reply must be the same on all replicas.
                continue
            lines += [subcommand.name, b"    %b." % subcommand.summary]
        return [Status(line) for line in lines]
    if name != b"USAGE":
        return unknown_subcommand(b"MEMORY", argv[1])
    if len(argv) < 3:
        return wrong_arity(b"memory|usage")
    if len(argv) > 3 and (len(argv) != 5 or argv[3].upper() != b"SAMPLES" or take_integer(argv[4]) < 0):
        return SYNTAX_ERROR
    record = shallow_record(space, argv[2], is_use=False)
    if record is None:
        return None
    value = record[VALUE]
    size = RECORD_BYTES + len(argv[2])
    if isinstance(value, Collection):
        if is_legacy:
            return size + value.size + value.pages * ASSUMED_PAGE_BYTES
        leaves = (take_integer(argv[4]) or LEAVES_MAX) if len(argv) > 3 else LEAVES_MIN
        whole = space.records.value(space.name(argv[2])) if value.total_bytes() == UNKNOWN else value
        assert isinstance(whole, Collection)
        return size + size_of(space, whole, leaves)
    return size + len(value)


_server.command(
    "MEMORY",
    -2,
    "4.0.0",
    "",
    "2:RO",
    summary="Report the memory usage of a key or of this node",
    handler=memory,
    kind=Kind.READ,
    prefetch=Shallow(),
    subcommands=MEMORY,
)

COMMANDS: Final = _server.commands
