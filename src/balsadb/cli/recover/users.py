"""Tells which changes of users a recovery undoes.

Every shard has all acknowledged changes (rule D6), so another one can tell what a recovered log lacks. A
recovered home then sends its older users to all shards, and any other shard gets home's again.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError, ProtocolError
from balsadb.kv.protocol.shard_map import HOME_KEY, ShardMap
from balsadb.util.address import parse_address

type Users = dict[str, list[bytes]]
"""The words of each user's line in ACL LIST, by name."""

_ASKED_MAX: Final = 6
_UNKNOWN: Final = (
    "If a user was deleted, or a password or permission revoked, after the end of that log, the recovery "
    "brings it back. Check ACL LIST before clients connect."
)


def read_users(reply: object) -> Users:
    """Parse a reply to ACL LIST, without the user `default`, which is a setting of each node."""
    rows = [line.split() for line in reply if isinstance(line, bytes)] if isinstance(reply, list) else []
    return {
        row[1].decode(errors="backslashreplace"): row[2:] for row in rows if row[2:] and row[1] != b"default"
    }


def find_undone(
    users: Users,
    shards: ShardMap,
    others: Mapping[str, ShardMap],
    is_lossless: bool,
    contact: Contact,
    seconds: float,
) -> list[str]:
    """Return the report's lines for a log's users and map. `others` has other shards' maps, by server."""
    newer = [server for server, one in others.items() if one.itself.catalog > shards.itself.catalog]
    # A log without a map has no version to compare, and a server that is cut off may have an old one.
    for server in sorted(others, key=lambda server: -others[server].itself.catalog)[:_ASKED_MAX]:
        try:
            changes = list(
                _undone(users, read_users(contact.ask(parse_address(server), ["ACL", "LIST"], seconds)))
            )
        except ClientError, ProtocolError:
            continue
        if changes and others[server].itself.catalog >= shards.itself.catalog:
            return [_heading(shards), *[f"  {change}" for change in changes]]
        is_lost = newer and shards.own == HOME_KEY
        return ["The users are up to date, but later changes of functions are undone."] if is_lost else []
    if newer:
        return [f"USERS OR FUNCTIONS HAVE CHANGED, but no shard answers ACL LIST to tell how. {_UNKNOWN}"]
    return [_UNKNOWN] if users and not is_lossless else []


def _heading(shards: ShardMap) -> str:
    if shards.own == HOME_KEY:
        return (
            "THE RECOVERY UNDOES CHANGES OF USERS on all shards, and any later ones of functions. Repeat "
            "them as soon as the node serves:"
        )
    return "THE RECOVERY UNDOES CHANGES OF USERS on this shard, until home reaches it:"


def _undone(old: Users, new: Users) -> Iterator[str]:
    for name in sorted({*old, *new}):
        if name not in new:
            yield f"the deleted user {name} comes back"
        elif name not in old:
            yield f"the new user {name} is lost"
        elif old[name] != new[name]:
            before = _aspects(old[name])
            changed = [what for what, words in _aspects(new[name]).items() if words != before[what]]
            yield f"the user {name} gets its old {' and '.join(changed)} back"


def _aspects(words: list[bytes]) -> dict[str, list[bytes]]:
    passwords = [word for word in words if word == b"nopass" or word.startswith(b"#")]
    permissions = [word for word in words[1:] if word not in passwords]
    return {"on/off state": words[:1], "passwords": passwords, "permissions": permissions}
