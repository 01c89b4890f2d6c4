"""Prepares ACL SETUSER and DELUSER for the log, which gets only the hashes of passwords.

The origin hashes the passwords in a thread, so that no password reaches the log, the other nodes or the disk.
Invalid arguments are not logged either: one might be a password that lacks its `>` prefix. The salt is
derived from the user's name (`passwords.salt_of`), so on any node the rules that remove a password
(`<password`, `!hash`) yield the same hash as the rules that added it (`>password`, `#hash`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.apply.acl import DEFAULT, SECRET, Draft, Users, is_hash, is_user_name, is_void
from balsadb.kv.apply.confinement import is_database_rule
from balsadb.kv.state.user import User
from balsadb.protocol.errors import BAD_USER_NAME, DEFAULT_USER, PASSWORD_AS_NAME, bad_modifier
from balsadb.protocol.glob import read_pattern
from balsadb.protocol.limits import USER_PASSWORDS_MAX
from balsadb.protocol.reply import OK, ErrorReply, Status
from balsadb.replica.requests.refusals import UNFINISHED
from balsadb.server.auth.accounts import Accounts
from balsadb.server.auth.passwords import hash_digest, hash_password, salt_of
from balsadb.util.password_file import PASSWORD_BYTES_MAX

type Loggable = list[bytes] | Status | ErrorReply
"""The command for the log, or the reply if nothing is to be logged."""
HASHED_MAX: Final = 2 * USER_PASSWORDS_MAX
"""Limit on the passwords in one ACL SETUSER: twice the limit per user, so that one command can replace all of
a user's passwords."""

_SIGNS: Final = {b">": b"#", b"<": b"!", b"#": b"#", b"!": b"!"}
_PATTERN_SIGNS: Final = (b"~", b"%", b"&")
_SHOWN: Final = (b"+", b"-", b"(", *_PATTERN_SIGNS)
"""Prefixes that mark an ACL SETUSER argument as not a password, so that an error reply may quote it."""
_BLANKS: Final = (b" ", b"\t", b"\n", b"\v", b"\f", b"\r", b"\0")
"""Bytes that Redis rejects in an ACL key or channel pattern."""
_OPERATOR: Final = frozenset({b"on", b"~*", b"&*", b"+@all"})
"""The ACL rules that the user `default` always has, as ACL LIST shows them."""
_NEW_USER: Final = User(b"anybody", 0)
_HEX: Final = frozenset(b"0123456789abcdef")
_DIGEST_BYTES: Final = 64
_NO_DIGEST: Final = bad_modifier(
    SECRET,
    b"The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
)
_TOO_LONG: Final = bad_modifier(SECRET, b"A password has at most %d bytes" % PASSWORD_BYTES_MAX)
_TOO_MANY: Final = bad_modifier(SECRET, b"At most %d passwords can be given at a time" % HASHED_MAX)


def has_secrets(argv: Sequence[bytes]) -> bool:
    """Tell whether an ACL command contains passwords or their hashes, so that `make_loggable` may be slow."""
    return argv[1].upper() == b"SETUSER" and any(word[:1] in _SIGNS for word in argv[3:])


def make_loggable(argv: Sequence[bytes], accounts: Accounts) -> Loggable:
    """Return what goes into the log for an ACL SETUSER or DELUSER. May be slow."""
    salt, users = accounts.salt, accounts.users
    if argv[1].upper() == b"DELUSER":
        return [b"ACL.DELUSER", *(name if _is_name(name, users) else b"" for name in argv[2:])]
    name, modifiers = argv[2], argv[3:]
    if name == DEFAULT:
        holds = {*_OPERATOR, b"nopass"} if accounts.open else _OPERATOR
        return OK if holds.issuperset(modifiers) else DEFAULT_USER
    if not _is_name(name, users):
        return PASSWORD_AS_NAME if name[:1] in _SIGNS else BAD_USER_NAME
    if sum(word[:1] in _SIGNS for word in modifiers) > HASHED_MAX:
        return _TOO_MANY
    if any(map(is_database_rule, modifiers)) and accounts.lacks_database_rules:
        return UNFINISHED
    own = salt_of(name, salt)
    words: list[bytes] = []
    for modifier in modifiers:
        sign = _SIGNS.get(modifier[:1])
        if sign is None:
            word = _plain(modifier)
            if isinstance(word, ErrorReply):
                return word
            words += word
        elif modifier[:1] == b">" and len(modifier) > 1 + PASSWORD_BYTES_MAX:
            return _TOO_LONG
        elif modifier[:1] in b"><":
            words.append(sign + hash_password(modifier[1:], own))
        elif is_hash(modifier[1:]):
            words.append(modifier)
        elif len(modifier) == 1 + _DIGEST_BYTES and _HEX.issuperset(modifier[1:]):
            words.append(sign + hash_digest(modifier[1:], own))
        else:
            return _NO_DIGEST
    return [b"ACL.SETUSER", salt, name, *words]


def _is_name(name: bytes, users: Users) -> bool:
    """Return whether an argument is a plausible user name, rather than a rule such as `>password`."""
    return is_user_name(name) and (name[:1] not in _SIGNS or users.get(name) is not None)


def _plain(modifier: bytes) -> list[bytes] | ErrorReply:
    """Return the log's form of an ACL rule that is not a password, or the error if it is invalid."""
    if is_void(modifier):
        return []
    if modifier[:1] in _PATTERN_SIGNS:
        if any(blank in modifier for blank in _BLANKS):
            return bad_modifier(modifier, b"A blank in a pattern is written as \\x20")
        modifier = read_pattern(modifier)
    problem = Draft(_NEW_USER).modify(modifier)
    if problem is None:
        return [modifier]
    if modifier[:1] in _SHOWN or is_database_rule(modifier):
        return bad_modifier(modifier, problem)
    return bad_modifier(SECRET, problem + b". A password begins with >")
