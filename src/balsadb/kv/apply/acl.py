"""Users with their passwords and permissions, as part of the replicated state (rule S7).

Invariants, on every replica after the same entry:

* A user is identified by name and by the log index of its creation, so a re-created user is a different one.
* A command runs with the permissions that its user has when the command is applied, so a delayed
  batch can't use a revoked permission.
* A deleted or disabled user has no permissions.
* The user `default` is not stored here: it has all permissions, and its password is a setting of each node.
* Only salted hashes of passwords are stored, computed by the node that proposes the change.
* The number and size of users are bounded by constants.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.apply.confinement import is_database_rule, read_databases
from balsadb.kv.apply.permissions import READ, WRITE, Permissions, goes_with, is_known, split_pattern
from balsadb.kv.commands.table import is_too_new, lookup, wrong_arity
from balsadb.kv.protocol.features import NEWEST, features_at
from balsadb.kv.state.user import AccountView, User
from balsadb.protocol.errors import (
    BAD_USER_NAME,
    DEFAULT_USER,
    OTHER_SALT,
    TOO_MANY_USERS,
    USER_GONE,
    USERS_TOO_LARGE,
    bad_modifier,
    shown,
)
from balsadb.protocol.glob import PATTERN_BYTES_MAX
from balsadb.protocol.limits import (
    USER_NAME_BYTES_MAX,
    USER_PASSWORDS_MAX,
    USER_PATTERNS_MAX,
    USERS_BYTES_MAX,
    USERS_MAX,
)
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.util.messagepack import Decoder

DEFAULT: Final = b"default"
"""The user with all permissions. Its commands are logged without a user name."""
SECRET: Final = b"(redacted)"
"""Shown in error messages in place of an ACL SETUSER modifier that holds a password or its hash."""
_SECRETS: Final = (b">", b"<", b"#", b"!")

_HASH_BYTES: Final = len(b"scrypt:") + 32 + 1 + 64
_HEX: Final = frozenset(b"0123456789abcdef")
_VOID: Final = frozenset({b"sanitize-payload", b"skip-sanitize-payload"})
_KEY_KINDS: Final = {b"%R": b"%R~", b"%W": b"%W~", b"%RW": b"~", b"%WR": b"~", b"": b"~"}


class Account:
    """A user with the permissions compiled from its rules."""

    __slots__ = ("permissions", "user")

    def __init__(self, user: User) -> None:
        self.user = user
        self.permissions = Permissions(user.name, user.rules, user.patterns, user.channels, user.databases)

    @property
    def reads_all_keys(self) -> bool:
        """Tell whether the user may read every key."""
        return self.permissions.reads_all_keys

    def reads_prefix(self, prefix: bytes) -> bool:
        """Tell whether the user may read every key with a prefix."""
        return self.permissions.reads_prefix(prefix)

    def may_use(self, key: bytes, writes: bool) -> bool:
        """Tell whether the user's key patterns allow reading a key, or with `writes` changing it."""
        return self.permissions.may_use(key, WRITE if writes else READ)

    def refuse(self, argv: Sequence[bytes], database: int, level: int = NEWEST) -> ErrorReply | None:
        """Return the error reply if the user may not run a command in a database; None if the user may."""
        return self.permissions.refuse(argv, database, level) if self.user.on else USER_GONE


class _Stored(msgspec.Struct, array_like=True, frozen=True):
    salt: bytes
    users: list[User]


_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = Decoder(_Stored)


class Users:
    """All users but `default`."""

    def __init__(self) -> None:
        self._accounts: dict[bytes, Account] = {}
        """Sorted by name."""
        self.salt = b""
        """The seed of all password salts; chosen at random with the first user and never changed."""
        self.data = b""
        """The serialized users and salt, as stored in the state; empty if there has never been a user."""

    def __len__(self) -> int:
        return len(self._accounts)

    def __iter__(self) -> Iterator[User]:
        """Yield all users, sorted by name."""
        return (account.user for account in self._accounts.values())

    def copy(self) -> Users:
        """Return the users as they are now, unaffected by later changes."""
        other = Users()
        other._accounts = self._accounts.copy()
        other.salt = self.salt
        other.data = self.data
        return other

    def get(self, name: bytes) -> Account | None:
        """Return the current user of this name, or None."""
        return self._accounts.get(name)

    def find(self, name: bytes, born: int) -> Account | None:
        """Return the account that a command runs as; None for `default`.

        `born` is the log index at which the user was created. A user that was deleted since gets an account
        without permissions.
        """
        if name == DEFAULT:
            return None
        account = self._accounts.get(name)
        return account if account is not None and account.user.born == born else Account(User(name, born))

    def may(self, caller: AccountView | None, argv: list[bytes], database: int, level: int) -> bool | None:
        """Tell whether `caller` has the ACL permissions for a command; None if the command is unknown."""
        command = lookup(argv[0])
        if command is None or is_too_new(argv[0], level):
            return None
        if command.name == b"CLERK" and not features_at(level).free_sessions:
            return None  # a node answers it at any level, but older members don't know it
        return caller is None or caller.refuse(argv, database, level) is None

    def dry_run(self, name: bytes, argv: list[bytes], database: int, level: int) -> Reply:
        """Return the reply of ACL DRYRUN, on a connection that has selected `database`."""
        account = self._accounts.get(name)
        if account is None and name != DEFAULT:
            return ErrorReply(b"ERR User '%b' not found" % shown(name))
        command = lookup(argv[0])
        if command is None:
            return ErrorReply(b"ERR Command '%b' not found" % shown(argv[0]))
        if not command.check_arity(len(argv)):
            return wrong_arity(command.name)
        return OK if account is None else account.permissions.explain(command, argv, database, level)

    def load(self, data: bytes) -> None:
        """Replace all users with the serialized `data`. Raises LocalFault if it is corrupt."""
        try:
            stored = _DECODER.decode(data) if data else _Stored(b"", [])
        except msgspec.MsgspecError as error:
            raise LocalFault(f"the users in the state can't be read: {error}") from error
        self.salt, self.data = stored.salt, data
        self._accounts = {user.name: Account(user) for user in stored.users}

    def change(
        self, name: bytes, modifiers: Sequence[bytes], salt: bytes, index: int, level: int = NEWEST
    ) -> ErrorReply | None:
        """Create or change a user, applying all modifiers or none; return the error reply, if any.

        `salt` is the seed from which the salts of the password hashes were derived; `level` is the feature
        level.
        """
        if name == DEFAULT:
            return DEFAULT_USER
        if not is_user_name(name):
            return BAD_USER_NAME
        if self.salt not in (b"", salt):
            return OTHER_SALT
        account = self._accounts.get(name)
        if account is None and len(self._accounts) >= USERS_MAX:
            return TOO_MANY_USERS
        draft = Draft(User(name, index) if account is None else account.user, level)
        for modifier in modifiers:
            problem = draft.modify(modifier)
            if problem is not None:
                return bad_modifier(SECRET if modifier[:1] in _SECRETS else modifier, problem)
        accounts = {**self._accounts, name: Account(draft.user())}
        accounts = dict(sorted(accounts.items()))
        data = _encode(salt, accounts)
        if len(data) > USERS_BYTES_MAX:
            return USERS_TOO_LARGE
        self._accounts, self.salt, self.data = accounts, salt, data
        return None

    def remove(self, names: Sequence[bytes]) -> int | ErrorReply:
        """Delete the named users; return how many existed."""
        if DEFAULT in names:
            return ErrorReply(b"ERR The 'default' user cannot be removed")
        found = [name for name in dict.fromkeys(names) if self._accounts.pop(name, None) is not None]
        if found:
            self.data = _encode(self.salt, self._accounts)
        return len(found)


def decode_users(data: bytes) -> list[User]:
    """Return the users in `Users.data`. Raises MsgspecError if it is malformed."""
    return _DECODER.decode(data).users if data else []


def _encode(salt: bytes, accounts: dict[bytes, Account]) -> bytes:
    return _ENCODER.encode((salt, [_fields(account.user) for account in accounts.values()]))


def _fields(user: User) -> tuple[object, ...]:
    """Omit the last fields while they are unused, so that the bytes match those of versions without them."""
    fields = msgspec.structs.astuple(user)
    return fields if user.databases is not None else fields[:-1] if user.channels else fields[:-2]


class Draft:
    """A mutable copy of a user, to which ACL SETUSER applies its modifiers."""

    def __init__(self, user: User, level: int = NEWEST) -> None:
        """`level` is the feature level: ACL rules may only name commands that all cluster members know."""
        self._level = level
        self._name, self._born = user.name, user.born
        self._on, self._nopass = user.on, user.nopass
        self._passwords, self._rules, self._patterns = [*user.passwords], [*user.rules], [*user.patterns]
        self._channels, self._databases = [*user.channels], user.databases

    def user(self) -> User:
        """Return the modified user."""
        lists = tuple(self._passwords), tuple(self._rules), tuple(self._patterns), tuple(self._channels)
        return User(self._name, self._born, self._on, self._nopass, *lists, self._databases)

    def modify(self, modifier: bytes) -> bytes | None:
        """Apply one modifier of ACL SETUSER, or return Redis' message for what is wrong with it."""
        sign = modifier[:1]
        if sign in (b"+", b"-"):
            return self._command(sign, modifier[1:].lower())
        if sign in (b"~", b"%"):
            return self._pattern(modifier)
        if sign in (b"#", b"!"):
            return self._password(sign, modifier[1:])
        if sign == b"(":
            return b"Selectors are not supported"
        if is_void(modifier):
            return None
        if sign == b"&":
            return self._channel(modifier[1:])
        if is_database_rule(modifier) and features_at(self._level).database_rules:
            return self._confine(modifier)
        return self._keyword(modifier.lower())

    def _keyword(self, word: bytes) -> bytes | None:
        match word:
            case b"on":
                self._on = True
            case b"off":
                self._on = False
            case b"nopass":
                self._nopass, self._passwords = True, []
            case b"resetpass":
                self._nopass, self._passwords = False, []
            case b"allkeys":
                return self._pattern(b"~*")
            case b"resetkeys":
                self._patterns = []
            case b"allchannels":
                return self._channel(b"*")
            case b"resetchannels":
                self._channels = []
            case b"allcommands":
                self._rules = [b"+@all"]
            case b"nocommands":
                self._rules = []
            case b"reset":
                self._on = self._nopass = False
                self._passwords, self._rules, self._patterns, self._channels = [], [], [], []
                self._databases = None
            case _:
                return b"Syntax error"
        return None

    def _confine(self, rule: bytes) -> bytes | None:
        databases = read_databases(rule)
        if isinstance(databases, bytes):
            return databases
        self._databases = databases
        return None

    def _command(self, sign: bytes, name: bytes) -> bytes | None:
        if name == b"@all":
            self._rules = [b"+@all"] if sign == b"+" else []
            return None
        if not is_known(name, self._level):
            other = goes_with(name)
            hint = b"" if other is None else b"; the right to it goes with %b" % other
            return b"Unknown command or category name in ACL" + hint
        # A new ACL rule for a command overrides the earlier rules for that command and its subcommands.
        self._rules = [
            rule for rule in self._rules if rule[1:] != name and not rule[1:].startswith(name + b"|")
        ]
        self._rules.append(sign + name)
        return None

    def _pattern(self, modifier: bytes) -> bytes | None:
        kind, tilde, glob = modifier.partition(b"~")
        prefix = _KEY_KINDS.get(kind.upper())
        if prefix is None or not tilde:
            return b"Syntax error"
        pattern = prefix + glob
        for place, kept in enumerate(self._patterns):
            if split_pattern(kept)[1] == glob:
                # A read pattern (%R~) and a write pattern (%W~) with the same glob merge into a plain ~
                # pattern, which also allows a command that both reads and writes the key.
                self._patterns[place] = kept if kept in (pattern, b"~" + glob) else b"~" + glob
                return None
        if b"~*" in self._patterns:
            return (
                b"Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not "
                b"have any effect. Try 'resetkeys' to start with an empty list of patterns"
            )
        if len(glob) > PATTERN_BYTES_MAX:
            return b"A pattern has at most %d bytes" % PATTERN_BYTES_MAX
        if pattern == b"~*":
            self._patterns = []
        elif len(self._patterns) >= USER_PATTERNS_MAX:
            return b"A user has at most %d patterns" % USER_PATTERNS_MAX
        self._patterns.append(pattern)
        return None

    def _channel(self, glob: bytes) -> bytes | None:
        if not features_at(self._level).channel_permissions or glob in self._channels:
            return None  # below feature level 3 channel rules are ignored, as older versions do
        if b"*" in self._channels:
            return (
                b"Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not "
                b"have any effect. Try 'resetchannels' to start with an empty list of channels"
            )
        if len(glob) > PATTERN_BYTES_MAX:
            return b"A pattern has at most %d bytes" % PATTERN_BYTES_MAX
        if glob == b"*":
            self._channels = []
        elif len(self._channels) >= USER_PATTERNS_MAX:
            return b"A user has at most %d patterns" % USER_PATTERNS_MAX
        self._channels.append(glob)
        return None

    def _password(self, sign: bytes, kept: bytes) -> bytes | None:
        if not is_hash(kept):
            return b"Syntax error"
        if sign == b"!":
            if kept not in self._passwords:
                return b"The password you are trying to remove from the user does not exist"
            self._passwords.remove(kept)
            return None
        self._nopass = False
        if kept not in self._passwords:
            if len(self._passwords) >= USER_PASSWORDS_MAX:
                return b"A user has at most %d passwords" % USER_PASSWORDS_MAX
            self._passwords.append(kept)
        return None


def is_user_name(name: bytes) -> bool:
    """Tell whether a user name is valid. Spaces are not allowed, since they separate ACL LIST's fields."""
    return 0 < len(name) <= USER_NAME_BYTES_MAX and min(name) > 32 and max(name) < 127


def is_void(modifier: bytes) -> bool:
    """Tell whether an ACL SETUSER modifier is a no-op, accepted so that Redis' ACL LIST can be imported."""
    return modifier.lower() in _VOID


def is_hash(text: bytes) -> bool:
    """Tell whether `text` is a password hash in the stored format."""
    kind, _, rest = text.partition(b":")
    salt, colon, digest = rest[:32], rest[32:33], rest[33:]
    return len(text) == _HASH_BYTES and (kind, colon) == (b"scrypt", b":") and _HEX.issuperset(salt + digest)
