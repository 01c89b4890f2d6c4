"""ACL: users and their permissions. `kv.apply.acl` states the invariants.

The server's client-facing code answers the subcommands that need no replicated state and translates the
others into internal commands. These internal commands are not in the command table, so clients can't send
them. `ACL.SETUSER` carries hashes in place of the client's passwords.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.crossing import begin_catalog_change, end_catalog_change
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.spec import Handler
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.user import User
from balsadb.protocol.glob import write_pattern
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, SetReply

_server = Family("server", level=1)


def set_user(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.SETUSER salt name [modifier ...]`, which creates or changes a user."""
    begin_catalog_change(space)
    name = argv[2]
    refusal = space.state.users.change(name, argv[3:], argv[1], space.index, space.features.level)
    account = space.state.users.get(name)
    if account is not None and account.user.born == space.index:
        # Below feature level 3, deleting a user does not end its sessions. End them now, so that a new user
        # of the same name does not inherit them.
        space.state.sessions.end_former(name, space.index)
    if refusal is None:
        end_catalog_change(space)
    return refusal or OK


def delete_users(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.DELUSER name [name ...]`, which also ends the users' sessions."""
    begin_catalog_change(space)
    removed = space.state.users.remove(argv[1:])
    if not isinstance(removed, ErrorReply):
        for name in argv[1:]:
            space.state.sessions.end_former(name, space.index)
        end_catalog_change(space)
    return removed


def get_user(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.GETUSER name [nopass]`.

    `nopass` means that the user `default` has no password on this node.
    """
    if argv[1] == b"default":
        return MapReply(_fields([b"on", *argv[2:]], [], b"+@all", b"~*", b"&*"))
    account = space.state.users.get(argv[1])
    if account is None:
        return None
    user = account.user
    flags: list[Reply] = [b"on" if user.on else b"off"]
    if user.nopass:
        flags.append(b"nopass")
    fields = _fields(
        flags, list(user.passwords), user.commands, b" ".join(_patterns(user)), b" ".join(_channels(user))
    )
    if user.databases is not None:
        # Valkey has this before the selectors, which some clients of Redis find by their position.
        fields.append((b"databases", _confinement(user.databases)))
    return MapReply(fields)


def _patterns(user: User) -> list[bytes]:
    """Return a user's key patterns as rules that ACL SETUSER accepts again."""
    return [b"~*"] if b"~*" in user.patterns else [write_pattern(pattern) for pattern in user.patterns]


def _channels(user: User) -> list[bytes]:
    """Return a user's channel patterns as ACL SETUSER rules."""
    return [b"&" + write_pattern(pattern) for pattern in user.channels]


def _confinement(databases: tuple[int, ...]) -> bytes:
    """Return the rule that confines a user to some databases; empty if there are none."""
    return b"db=" + b",".join([b"%d" % number for number in databases]) if databases else b""


def _fields(
    flags: list[Reply], passwords: list[Reply], commands: bytes, keys: bytes, channels: bytes
) -> list[tuple[Reply, Reply]]:
    return [
        (b"flags", SetReply(flags)),
        (b"passwords", passwords),
        (b"commands", commands),
        (b"keys", keys),
        (b"channels", channels),
        (b"selectors", []),
    ]


def list_users(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.LIST [nopass]`: one line for each user, made of ACL SETUSER rules."""
    lines: dict[bytes, bytes] = {
        b"default": b" ".join([b"user default on", *argv[1:], b"~* &* +@all"]),
    }
    for user in space.state.users:
        words = [b"user", user.name, b"on" if user.on else b"off"]
        words += [b"nopass"] if user.nopass else [b"#" + kept for kept in user.passwords]
        channels = [*([] if b"*" in user.channels else [b"resetchannels"]), *_channels(user)]
        databases = [] if user.databases is None else [_confinement(user.databases) or b"resetdbs"]
        lines[user.name] = b" ".join([*words, *_patterns(user), *channels, *databases, user.commands])
    return [lines[name] for name in sorted(lines)]


def user_names(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.USERS`: the sorted names of all users."""
    return [*sorted([b"default", *(user.name for user in space.state.users)])]


def dry_run(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the internal `ACL.DRYRUN name command [argument ...]`."""
    return space.state.users.dry_run(argv[1], argv[2:], space.database, space.features.level)


WRITES: Final[dict[bytes, tuple[Handler, int]]] = {
    b"ACL.SETUSER": (set_user, 3),
    b"ACL.DELUSER": (delete_users, 2),
}
"""The internal ACL commands that go through the log, each with its minimum number of arguments."""
READS: Final[dict[bytes, tuple[Handler, int]]] = {
    b"ACL.GETUSER": (get_user, 2),
    b"ACL.LIST": (list_users, 1),
    b"ACL.USERS": (user_names, 1),
    b"ACL.DRYRUN": (dry_run, 3),
}
"""The internal ACL commands that only read, each with its minimum number of arguments."""

_ADMIN: Final = "admin noscript loading stale"
_OWN: Final = "noscript loading stale"
_DANGEROUS: Final = "admin slow dangerous"

ACL: Final = (
    sub("CAT", -2, _OWN, "List the ACL categories, or the commands in the given category"),
    sub("DELUSER", -3, _ADMIN, "Delete users, revoking the permissions of their connections", _DANGEROUS),
    sub("DRYRUN", -4, _ADMIN, "Check whether a user may run a command, without running it", _DANGEROUS),
    sub("GENPASS", -2, _OWN, "Generate a random password of the given number of bits (default 256)"),
    sub("GETUSER", 3, _ADMIN, "Return a user's ACL rules and password hashes", _DANGEROUS),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("LIST", 2, _ADMIN, "List all users with their ACL rules", _DANGEROUS),
    sub(
        "LOG",
        -2,
        _ADMIN,
        "Return or clear the commands and logins that this node has denied",
        _DANGEROUS,
        level=UNSHARED,
    ),
    sub("SETUSER", -3, _ADMIN, "Create a user, or change a user's ACL rules", _DANGEROUS),
    sub("USERS", 2, _ADMIN, "Return the names of all users", _DANGEROUS),
    sub("WHOAMI", 2, _OWN, "Return the name of the connection's user"),
)

_server.command("ACL", -2, "6.0.0", "", summary="Administer users and their permissions", subcommands=ACL)

COMMANDS: Final = _server.commands
