"""A user's permissions, as in Redis' ACL: commands by name and category, keys and channels by pattern.

A check uses only the command's name, its arguments and the selected database. An unknown command or one with
a wrong arity passes the check, because it is rejected later and never runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from balsadb.kv.apply.confinement import EVERY_DATABASE, NO_DATABASE, closed_by, named_databases
from balsadb.kv.commands.spec import CATEGORIES, MODULE_CATEGORIES, Command
from balsadb.kv.commands.strings.conditions import CONDITIONS
from balsadb.kv.commands.table import COMMANDS, is_too_new, lookup
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.features import NEWEST, UNSHARED, features_at
from balsadb.protocol.errors import (
    NO_CHANNEL_PERMISSION,
    NO_DATABASE_PERMISSION,
    NO_KEY_PERMISSION,
    no_permission,
)
from balsadb.protocol.glob import Glob
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.protocol.wrappers import HEADER_ARGUMENTS, ONCE, SLOTS_READ, SLOTS_WRITE

BACKUP: Final = b"RAFT|BACKUP"
"""The permission for a backup over HTTP, which is checked as if it were the command RAFT BACKUP."""

SESSION_COMMANDS: Final = frozenset({ONCE, b"SESSION"})
"""The commands that need no permission from feature level 5 on. Rules may still name them."""

READ: Final = 1
WRITE: Final = 2
_USES: Final = {b"access": READ, b"update": WRITE, b"insert": WRITE, b"delete": WRITE}
_READING_OPTIONS: Final = CONDITIONS | {b"GET"}
"""The options with which SET reveals something about the old value."""
_LEGACY_READING_OPTIONS: Final = frozenset({b"GET", b"IFEQ"})

_CHANNELS: Final = {
    **dict.fromkeys((b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"), None),
    **dict.fromkeys((b"PUBLISH", b"SPUBLISH"), 2),
}
"""For each command that names channels, the argv index after its last channel; None for the end of argv."""

_MEANT: Final = {
    b"RAFT.DIGEST": b"RAFT|DIGEST",
    b"RAFT.DIGESTAT": b"RAFT|DIGEST",
    b"RAFT.SHARD": b"RAFT|ADD",
    b"RAFT|SHARD": b"RAFT|ADD",
    b"RAFT|SHARDS": b"RAFT|STATUS",
    b"RAFT|TRAFFIC": b"RAFT|ADD",
    b"CONFIG.EVENTS": b"CONFIG|SET",
    b"CONFIG.SET": b"CONFIG|SET",
    b"RAFT.RANDOMKEY": b"RANDOMKEY",
    b"RAFT.VERSIONS": b"WATCH",
    b"ACL.SETUSER": b"ACL|SETUSER",
    b"ACL.DELUSER": b"ACL|DELUSER",
    b"ACL.GETUSER": b"ACL|GETUSER",
    b"ACL.LIST": b"ACL|LIST",
    b"ACL.USERS": b"ACL|USERS",
    b"ACL.DRYRUN": b"ACL|DRYRUN",
    b"SENTINEL": b"CLUSTER|SLOTS",
    b"CHANGES": b"GET",
    b"SLOWLOG": b"CONFIG|GET",
    b"LATENCY": b"CONFIG|GET",
    b"ACL|LOG": b"ACL|LIST",
    b"LASTSAVE": b"ROLE",
    b"MONITOR": BACKUP,
    b"CLIENT|KILL": b"CLIENT|UNBLOCK",
    b"CLIENT|PAUSE": b"CLIENT|UNBLOCK",
    b"CLIENT|UNPAUSE": b"CLIENT|UNBLOCK",
    b"MEMORY|DOCTOR": b"MEMORY|HELP",
    b"MEMORY|STATS": b"MEMORY|HELP",
}
"""For each command without an ACL permission of its own, the permission that is checked instead.

An internal command uses the permission of the client command that it implements. A command that older
versions don't know uses the permission of an equally powerful command in the same categories.
"""


def _categories() -> dict[bytes, frozenset[bytes]]:
    found = {BACKUP: frozenset({b"admin", b"slow", b"dangerous"})}
    for command in COMMANDS.values():
        if not command.is_internal and command.level != UNSHARED:
            found[command.name] = frozenset(command.categories)
            for subcommand in command.subcommands:
                if subcommand.level != UNSHARED:
                    found[command.name + b"|" + subcommand.name] = frozenset(subcommand.categories)
    return found


NAMES: Final = _categories()
"""For each command that an ACL rule can name, its ACL categories. A subcommand is written `CONFIG|GET`."""


BEFORE_TYPES: Final = frozenset(
    b"""
ACL ACL|CAT ACL|DELUSER ACL|DRYRUN ACL|GENPASS ACL|GETUSER ACL|HELP ACL|LIST ACL|SETUSER ACL|USERS
ACL|WHOAMI APPEND AUTH CLIENT CLIENT|GETNAME CLIENT|HELP CLIENT|ID CLIENT|INFO CLIENT|LIST
CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|SETINFO CLIENT|SETNAME CLUSTER
CLUSTER|COUNT-FAILURE-REPORTS CLUSTER|COUNTKEYSINSLOT CLUSTER|GETKEYSINSLOT CLUSTER|HELP CLUSTER|INFO
CLUSTER|KEYSLOT CLUSTER|MYID CLUSTER|NODES CLUSTER|REPLICAS CLUSTER|SHARDS CLUSTER|SLAVES CLUSTER|SLOTS
COMMAND COMMAND|COUNT COMMAND|DOCS COMMAND|GETKEYS COMMAND|GETKEYSANDFLAGS COMMAND|HELP COMMAND|INFO
COMMAND|LIST CONFIG CONFIG|GET CONFIG|HELP CONFIG|RESETSTAT CONFIG|SET DBSIZE DECR DECRBY DEL DISCARD
ECHO EXEC EXISTS EXPIRE EXPIREAT EXPIRETIME FLUSHALL FLUSHDB GET GETDEL GETEX GETRANGE GETSET HELLO INCR
INCRBY INCRBYFLOAT INFO KEYS MGET MSET MSETNX MULTI ONCE PERSIST PEXPIRE PEXPIREAT PEXPIRETIME PING
PSETEX PTTL QUIT RAFT RAFT|ADD RAFT|BACKUP RAFT|DIGEST RAFT|HELP RAFT|MEMBERS RAFT|REMOVE RAFT|REPLACE
RAFT|SNAPSHOT RAFT|STATUS RAFT|TRANSFER RANDOMKEY READONLY READWRITE RENAME RENAMENX RESET ROLE SCAN
SELECT SESSION SESSION|CLOSE SESSION|HELP SESSION|INFO SESSION|KEEPALIVE SESSION|OPEN SET SETEX SETNX
SETRANGE STRLEN SUBSTR TIME TOUCH TTL TYPE UNLINK UNWATCH WATCH
""".split()
)
"""The commands that ACL rules may name below feature level 3. This set never changes."""


_ORDINARY: Final = {
    spelling: (command.name, (len(command.specs), command.first_key, command.last_key) == (1, 1, 1))
    for command in COMMANDS.values()
    if command.specs
    and not (command.subcommands or command.name in _MEANT or command.name in _CHANNELS)
    and command.name not in (b"COPY", b"MOVE")
    for spelling in (command.name, command.name.lower())
}
"""The commands that need only the permission of their name, and access to their keys in the selected
database. Each comes with that name, and with whether its only key is its first argument."""
_IN_SELECTED: Final = frozenset(
    [name for name, categories in NAMES.items() if categories & {b"keyspace", b"read", b"write"}]
    + [one.name for one in COMMANDS.values() if any(b"not_key" not in spec.access for spec in one.specs)]
) - {b"SWAPDB"}
"""The permissions that also need the selected database."""
_IN_OTHER: Final = {
    b"FLUSHALL": EVERY_DATABASE,
    BACKUP: EVERY_DATABASE,
    b"CLUSTER|COUNTKEYSINSLOT": 0,
    b"CLUSTER|GETKEYSINSLOT": 0,
}
"""The permissions that need a certain database, whichever is selected."""
_ONCE: Final = ONCE  # a module-level alias: mypyc looks up an imported name on every use


def _name_at(command: Command, argv: Sequence[bytes], level: int) -> bytes | None:
    """Like `name_of`, at a feature level. RAFT FINISH is as final as a removal, and needs that permission."""
    if command.name == b"RAFT" and argv[1][:7].upper() == b"FINISH" and features_at(level).finish_permission:
        return b"RAFT|REMOVE"
    return name_of(command, argv)


def is_known(rule: bytes, level: int) -> bool:
    """Tell whether all members at a feature level know the command or category that an ACL rule names."""
    if rule[:1] == b"@":
        return rule[1:] in CATEGORIES and (rule[1:] not in MODULE_CATEGORIES or features_at(level).documents)
    if is_too_new(rule.partition(b"|")[0], level):
        return False
    names = commands_of(rule)
    return bool(names) if features_at(level).databases_and_types else not BEFORE_TYPES.isdisjoint(names)


def commands_of(rule: bytes) -> frozenset[bytes]:
    """Return the commands that a name like `@read`, `get` or `config|get` covers; empty if it is unknown."""
    if rule[:1] == b"@":
        category = rule[1:]
        return frozenset(name for name, categories in NAMES.items() if category in categories)
    name = rule.upper()
    return frozenset(other for other in NAMES if other == name or other.startswith(name + b"|"))


def name_of(command: Command, argv: Sequence[bytes]) -> bytes | None:
    """Return the name of the permission that a call needs; None for an unknown subcommand."""
    if not command.subcommands or len(argv) < 2:
        return command.name
    name = command.name + b"|" + argv[1][: NAME_BYTES_MAX + 1].upper()
    name = _MEANT.get(name, name)
    return name if name in NAMES else None


def goes_with(name: bytes) -> bytes | None:
    """Return the command whose ACL permission also governs `name` (`get` for CHANGES), or None."""
    meant = None if b"." in name else _MEANT.get(name.upper())
    return None if meant is None else meant.lower()


class Permissions:
    """The compiled permissions of one user."""

    __slots__ = (
        "_all_keys",
        "_allowed",
        "_allowed_in",
        "_channels",
        "_closed",
        "_patterns",
        "_prefixes",
        "_split",
        "_user",
        "wraps_exec",
    )

    def __init__(
        self,
        user: bytes,
        rules: Iterable[bytes],
        patterns: Iterable[bytes],
        channels: Iterable[bytes] = (),
        databases: Iterable[int] | None = None,
    ) -> None:
        """Compile command `rules`, such as `+@read` and `-get`, and key `patterns`, such as `~app:*`."""
        self._user = user
        allowed: set[bytes] = set()
        denied: set[bytes] = set()
        for rule in rules:
            if rule == b"+@all":
                allowed |= NAMES.keys()
            elif rule[:1] == b"+":
                allowed |= commands_of(rule[1:])
            else:
                allowed -= commands_of(rule[1:])
                denied.update(() if rule == b"-@all" else commands_of(rule[1:]))
        self._allowed = frozenset(allowed)
        self._closed = closed_by(databases)
        self._allowed_in = [
            self._allowed if self.may_enter(number) else frozenset() for number in range(NO_DATABASE + 1)
        ]
        """`_allowed` for each database that is open, so that one lookup checks an ordinary command."""
        self.wraps_exec = ONCE in allowed and EXEC not in denied
        """True if `+once` suffices for a transaction in a session, as in 0.4.0: no rule takes EXEC away."""
        self._split = [split_pattern(pattern) for pattern in patterns]
        self._all_keys = any(found == (READ | WRITE, b"*") for found in self._split)
        self._patterns = [(uses, Glob(pattern)) for uses, pattern in self._split]
        self._prefixes = tuple(
            [glob.prefix for uses, glob in self._patterns if uses == READ | WRITE and glob.is_prefix]
        )
        """The user may read and write all keys that start with one of these."""
        self._channels = {pattern: Glob(pattern) for pattern in channels}

    def refuse(self, argv: Sequence[bytes], database: int, level: int = NEWEST) -> ErrorReply | None:
        """Return the NOPERM error if the user may not run a command in a database; None if the user may."""
        if len(argv) > 1 and (ordinary := _ORDINARY.get(argv[0])) is not None:
            has_keys = self._all_keys or (ordinary[1] and argv[1].startswith(self._prefixes))
            if has_keys and ordinary[0] in self._allowed_in[database]:
                return None
        elif len(argv) > HEADER_ARGUMENTS and argv[0] == _ONCE:
            is_ordinary = argv[HEADER_ARGUMENTS] in _ORDINARY  # it is checked when it runs
            if is_ordinary and features_at(level).free_sessions:
                return None
        return self._find_refusal(argv, database, level)

    def _find_refusal(self, argv: Sequence[bytes], database: int, level: int) -> ErrorReply | None:
        """Like `refuse`, for any command and any kind of pattern."""
        command = lookup(argv[0]) if argv else None
        name = _MEANT.get(argv[0] if command is None else command.name) if argv else None
        if command is not None:
            if not command.check_arity(len(argv)) or b"no_auth" in command.flags:
                return None
            if command.name in (b"HEARTBEAT", b"CLERK"):  # our clients send these for every user
                return None
            if command.name in SESSION_COMMANDS and features_at(level).free_sessions:
                # The state machine checks the command inside a ONCE, but never an EXEC.
                is_exec = command.name == ONCE and argv[HEADER_ARGUMENTS][: len(EXEC) + 1].upper() == EXEC
                return self.refuse([EXEC], database, level) if is_exec else None
            if command.name in (SLOTS_READ, SLOTS_WRITE):
                return (
                    None if argv[2].upper().startswith(b"SLOTS.") else self.refuse(argv[2:], database, level)
                )
            name = name or _name_at(command, argv, level)
        return None if name is None else self._refuse_named(name, command, argv, database, level)

    def _refuse_named(
        self, name: bytes, command: Command | None, argv: Sequence[bytes], database: int, level: int
    ) -> ErrorReply | None:
        """Check a command that needs the permission `name`. An internal one may have no `command`."""
        # A shard gets its users from home, which may reach the level first.
        if self._closed and features_at(level).database_rules and self._leaves(name, argv, database):
            return NO_DATABASE_PERMISSION
        if name not in self._allowed:
            return no_permission(self._user, name)
        if name == BACKUP and not self._all_keys:
            return NO_KEY_PERMISSION  # a backup contains every key, so it needs access to all keys
        if command is None:
            return None
        if command.specs and not self._all_keys and self.find_closed_key(command, argv, level) is not None:
            return NO_KEY_PERMISSION
        if command.name in _CHANNELS and self.find_closed_channel(command, argv) is not None:
            return NO_CHANNEL_PERMISSION
        return None

    def _leaves(self, name: bytes, argv: Sequence[bytes], database: int) -> bool:
        """Tell whether a command would use a database that is closed to the user."""
        used = _IN_OTHER.get(name, database if name in _IN_SELECTED else NO_DATABASE)
        return not self.may_enter(used) or self.find_closed_database(name, argv) is not None

    def may_enter(self, database: int) -> bool:
        """Tell whether the user may use a database."""
        return not self._closed >> database & 1

    def find_closed_database(self, name: bytes, argv: Sequence[bytes]) -> bytes | None:
        """Return a command's first argument that is a forbidden database; None if it has none."""
        return next((word for word in named_databases(name, argv) if not self.may_enter(int(word))), None)

    def explain(self, command: Command, argv: Sequence[bytes], database: int, level: int) -> Reply:
        """Return the reply of ACL DRYRUN for a valid call: OK, or the permission that is missing."""
        refusal = self.refuse(argv, database, level)
        if refusal is None:
            return OK
        if refusal is NO_DATABASE_PERMISSION:
            what = b"database %b" % (self.find_closed_database(command.name, argv) or argv[0])
        elif refusal is NO_KEY_PERMISSION:
            what = b"the '%b' key" % (self.find_closed_key(command, argv, level) or b"")
        elif refusal is NO_CHANNEL_PERMISSION:
            what = b"the '%b' channel" % (self.find_closed_channel(command, argv) or b"")
        else:
            return refusal.text.removeprefix(b"NOPERM ")
        return b"User %b has no permissions to access %b" % (self._user, what)

    @property
    def reads_all_keys(self) -> bool:
        """Tell whether the user may read every key."""
        return any(uses & READ and pattern == b"*" for uses, pattern in self._split)

    def reads_prefix(self, prefix: bytes) -> bool:
        """Tell whether one pattern such as `~app:*` lets the user read every key with a prefix."""
        starts = [pattern[:-1] for uses, pattern in self._split if uses & READ and pattern.endswith(b"*")]
        return any(prefix.startswith(start) and set(start).isdisjoint(b"*?[\\") for start in starts)

    def find_closed_key(self, command: Command, argv: Sequence[bytes], level: int = NEWEST) -> bytes | None:
        """Return a command's first key that the user's key patterns forbid; None if all are allowed."""
        reading = _READING_OPTIONS if features_at(level).reading_options else _LEGACY_READING_OPTIONS
        for spec in command.specs:
            if b"not_key" in spec.access:
                continue
            if not spec.first and not spec.keyword:
                continue  # keys that depend on the data, as for SORT BY, are checked by the handler
            uses = _uses(spec.access)
            if command.name == b"SET" and reading.isdisjoint(map(bytes.upper, argv[3:])):
                uses = WRITE
            elif command.name in (b"DELEX", b"DELIFEQ") and len(argv) > 2:
                uses = READ | WRITE  # the reply reveals whether the condition held
            elif command.name == b"BITFIELD" and all(word.upper() == b"GET" for word in argv[2::3]):
                uses = READ
            for place in spec.places(argv):
                if place < len(argv) and not self.may_use(argv[place], uses):
                    return argv[place]
        return None

    def find_closed_channel(self, command: Command, argv: Sequence[bytes]) -> bytes | None:
        """Return the first channel or channel pattern that the user may not use; None if all are allowed."""
        if b"*" in self._channels:
            return None
        for name in argv[1 : _CHANNELS[command.name]]:
            # A PSUBSCRIBE pattern must equal one of the user's ACL channel patterns. Merely matching one is
            # not enough: the pattern could still cover forbidden channels.
            literally = command.name == b"PSUBSCRIBE"
            if name in self._channels if literally else any(g.matches(name) for g in self._channels.values()):
                continue
            return name
        return None

    def may_use(self, key: bytes, uses: int) -> bool:
        """Tell whether one key pattern allows all `uses` of a key."""
        return any(may & uses == uses and pattern.matches(key) for may, pattern in self._patterns)


def _uses(access: Iterable[bytes]) -> int:
    """Return the READ and WRITE bits that Redis key flags require; 0 if the command only tests existence."""
    uses = 0
    for name in access:
        uses |= _USES.get(name, 0)
    return uses


def split_pattern(pattern: bytes) -> tuple[int, bytes]:
    """Split a stored key pattern into its READ and WRITE bits and its glob."""
    if pattern.startswith(b"~"):
        return READ | WRITE, pattern[1:]
    return (READ if pattern[1:2] == b"R" else WRITE), pattern[3:]
