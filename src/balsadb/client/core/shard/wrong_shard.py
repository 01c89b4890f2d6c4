"""Keeps an administrative command from a shard that its sender may not have meant.

Such a command goes to the shard of the selected database, or of its slot 0. That is a surprise to someone who
has given another shard's address, or who sets the limit of a database that is elsewhere.
"""

from __future__ import annotations

from balsadb.client.core.cluster.cluster_map import Shard
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.protocol.administration import changes_shard, limited_databases
from balsadb.protocol.command_slots import upper_name


def check_shard(commands: list[list[bytes]], cursor: Cursor) -> str:
    """Return the error for commands that must not go to the cursor's shard; empty if they may."""
    for argv in commands:
        if problem := _check_limits(argv, cursor) or _check_addresses(argv, cursor):
            if changes_shard(argv):
                return f"ERR {problem}; nothing was done"
            cursor.cluster.warn_once(problem)
    return ""


def _check_limits(argv: list[bytes], cursor: Cursor) -> str:
    cluster = cursor.cluster
    # Libraries read `maxmemory` and its policy when they start, which needs no warning.
    for number in limited_databases(argv, [cursor.database] if changes_shard(argv) else []):
        command = f"balsadb shard limit --database {number}"
        if number in cluster.spreads:
            return (
                f"database {number} is spread, and each shard has a part of its limit; "
                f"use {command} for the total, or balsadb shell --shard NAME for one shard"
            )
        if cluster.owner(number) is not cursor.shard:
            return f"database {number} is in another shard than the selected one; select it, or use {command}"
    return ""


def _check_addresses(argv: list[bytes], cursor: Cursor) -> str:
    cluster = cursor.cluster
    name = upper_name(argv).decode()
    if cursor.database in cluster.spreads:
        is_clear = name == "SCRIPT" and upper_name(argv[1:2]) == b"FLUSH"  # it goes to all shards
    else:
        is_clear = cursor.database != 0
    # Home's addresses stand for the whole cluster.
    if is_clear or _was_given(cursor.shard, cursor) or _was_given(cluster.owner(0), cursor):
        return ""
    return (
        f"{name} in database {cursor.database} goes to another shard than that of this client's addresses; "
        "use balsadb shell --shard NAME, or add an address of home"
    )


def _was_given(shard: Shard, cursor: Cursor) -> bool:
    """Tell whether the client was configured with an address of a shard, perhaps under another host name."""
    cluster = cursor.cluster
    others = cluster.members_outside(shard)
    given = [address for address in cursor.configured if address not in others]
    ports = {port for _, port in shard.members} - {port for _, port in cluster.root.members}
    return any(shard is cluster.root or address in shard.members or address[1] in ports for address in given)
