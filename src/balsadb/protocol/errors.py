"""Error replies that several commands share, with Redis' wording where Redis has the same error."""

from __future__ import annotations

from typing import Final

from balsadb.errors import LocalFault
from balsadb.protocol.glob import PATTERN_BYTES_MAX
from balsadb.protocol.limits import (
    KEY_BYTES_MAX,
    SESSION_NONCE_BYTES_MAX,
    SESSION_TTL_MS_MAX,
    SESSION_TTL_MS_MIN,
    SESSION_WINDOW,
    SHOWN_BYTES_MAX,
    USER_NAME_BYTES_MAX,
    USERS_BYTES_MAX,
    USERS_MAX,
)
from balsadb.protocol.reply import ErrorReply


class ViewClosed(LocalFault):
    """A read view was used after the node had closed it. The message says why it was closed."""


class CommandFailed(Exception):
    """Raised by a command handler instead of returning an error reply.

    The handler must not have changed anything yet.
    """

    def __init__(self, refusal: ErrorReply) -> None:
        super().__init__(refusal.text)
        self.refusal = refusal


WRONG_TYPE: Final = ErrorReply(b"WRONGTYPE Operation against a key holding the wrong kind of value")
UNKNOWN_IN_SCRIPT: Final = ErrorReply(b"ERR Unknown Redis command called from script")
WRONG_ARITY_IN_SCRIPT: Final = ErrorReply(b"ERR Wrong number of args calling Redis command from script")
NOT_IN_SCRIPT: Final = ErrorReply(b"ERR This Redis command is not allowed from script")
READ_ONLY_SCRIPT: Final = ErrorReply(b"ERR Write commands are not allowed from read-only scripts.")
SYNTAX_ERROR: Final = ErrorReply(b"ERR syntax error")
NOT_AN_INTEGER: Final = ErrorReply(b"ERR value is not an integer or out of range")
OVERFLOW: Final = ErrorReply(b"ERR increment or decrement would overflow")
DECREMENT_OVERFLOW: Final = ErrorReply(b"ERR decrement would overflow")
VALUE_TOO_LONG: Final = ErrorReply(b"ERR string exceeds maximum allowed size (proto-max-bulk-len)")
KEY_TOO_LONG: Final = ErrorReply(b"ERR key exceeds maximum allowed size of %d bytes" % KEY_BYTES_MAX)
TOO_MUCH: Final = ErrorReply(
    b"TRYAGAIN what was asked before it fills this node's memory; nothing was done", by_node=True
)
OVER_BUDGET: Final = ErrorReply(
    b"TRYAGAIN one log entry can change no more, and others came first; nothing was done", by_node=True
)
"""A handler's result if its command exceeds the write budget (rule S5). Clients get it only below feature
level 4, where all commands of an entry share that budget."""
NOT_IN_TRANSACTION: Final = ErrorReply(b"ERR Command not allowed inside a transaction")
OUT_OF_MEMORY: Final = ErrorReply(b"OOM command not allowed when used memory > 'maxmemory'.")
USES_NOT_COUNTED: Final = ErrorReply(
    b"ERR An LFU maxmemory policy is not selected, access frequency not tracked."
)
NOT_A_READ: Final = ErrorReply(b"ERR command changes data or belongs to one node and can't be read")
DISKS_FULL: Final = ErrorReply(
    b"OOM command not allowed when the cluster's disks are full; delete data or enlarge the disks"
)
NOT_LOGGED: Final = ErrorReply(b"ERR command belongs to one node and can't go through the log")
BAD_TRANSACTION: Final = ErrorReply(b"ERR malformed transaction")

INVALID_CURSOR: Final = ErrorReply(b"ERR invalid cursor")
PATTERN_TOO_LONG: Final = ErrorReply(
    b"ERR pattern exceeds maximum allowed size of %d bytes" % PATTERN_BYTES_MAX
)
NOT_A_FLOAT: Final = ErrorReply(b"ERR value is not a valid float")
NO_SUCH_KEY: Final = ErrorReply(b"ERR no such key")
SESSION_EXPIRED: Final = ErrorReply(
    b"SESSIONEXPIRED there is no such session, or no more; this request did nothing", by_node=True
)
SEQUENCE_BELOW: Final = ErrorReply(
    b"ERR the sequence number is below what the session has acknowledged; this request did nothing",
    by_node=True,
)
SEQUENCE_BEYOND: Final = ErrorReply(
    b"ERR the sequence number is %d or more above the session's lowest; nothing was done" % SESSION_WINDOW,
    by_node=True,
)
SEQUENCE_REUSED: Final = ErrorReply(
    b"ERR the sequence number was used for another command; this request did nothing", by_node=True
)
REPLY_NOT_KEPT: Final = ErrorReply(
    b"DONE the command was done exactly once, and its reply was too large to be kept", by_node=True
)
REPLY_WITHHELD: Final = ErrorReply(
    b"DONE the command was done exactly once, and its user has no right to the reply any more", by_node=True
)
"""The reply to a retried ONCE whose user has lost the ACL permission for the command. Like `REPLY_NOT_KEPT`,
it means that an earlier attempt has executed the command."""
SESSION_OF_ANOTHER: Final = ErrorReply(b"ERR the session with this nonce belongs to another user")
SESSION_LIVES: Final = ErrorReply(b"ERR the session belongs to another user, and lives on")
SESSION_TABLE_FULL: Final = ErrorReply(b"TRYAGAIN there are too many sessions; none was opened", by_node=True)
SESSIONS_TOO_LARGE: Final = ErrorReply(
    b"TRYAGAIN the sessions hold too many unacknowledged commands; nothing was done", by_node=True
)
USER_SESSIONS_FULL: Final = ErrorReply(
    b"TRYAGAIN this user has too many sessions; none was opened", by_node=True
)
USER_SESSIONS_TOO_LARGE: Final = ErrorReply(
    b"TRYAGAIN this user's sessions hold too many unacknowledged commands; nothing was done", by_node=True
)
FENCED: Final = ErrorReply(
    b"TRYAGAIN the database is moving to another shard; nothing was done", by_node=True
)
CROSSES_SHARDS: Final = ErrorReply(
    b"ERR the command would use a database of another shard, or a spread one (see balsadb shard list); "
    b"nothing was done"
)
CROSS_SLOT: Final = ErrorReply(b"CROSSSLOT Keys in request don't hash to the same slot", by_node=True)
CROSS_SLOT_IN_SESSION: Final = ErrorReply(CROSS_SLOT.text, by_node=True)
LEFT_SLOT: Final = ErrorReply(
    b"CROSSSLOT the script has used a key outside the hash slot of its KEYS; nothing was done"
)
HALTING: Final[tuple[ErrorReply, ...]] = (
    SESSIONS_TOO_LARGE,
    USER_SESSIONS_TOO_LARGE,
    FENCED,
    CROSS_SLOT_IN_SESSION,
)
"""From feature level 4 on, these refusals end their log entry, so that no later command overtakes the refused
one (rule P9)."""
BAD_NONCE: Final = ErrorReply(b"ERR a session's nonce has 1 to %d bytes" % SESSION_NONCE_BYTES_MAX)
BAD_TTL: Final = ErrorReply(
    b"ERR a session's ttl is %d to %d milliseconds" % (SESSION_TTL_MS_MIN, SESSION_TTL_MS_MAX)
)
BAD_SEQUENCE: Final = ErrorReply(
    b"ERR sequence numbers and acknowledgements are integers from 1 on", by_node=True
)
NOT_ONCE: Final = ErrorReply(b"ERR Command not allowed inside ONCE")
EXEC_WITHOUT_MULTI: Final = ErrorReply(b"ERR EXEC without MULTI")

NO_KEY_PERMISSION: Final = ErrorReply(b"NOPERM No permissions to access a key")
NO_CHANNEL_PERMISSION: Final = ErrorReply(b"NOPERM No permissions to access a channel")
NO_DATABASE_PERMISSION: Final = ErrorReply(b"NOPERM No permissions to access database")
USER_GONE: Final = ErrorReply(
    b"NOPERM the user was deleted or switched off; this request did nothing", by_node=True
)
DEFAULT_USER: Final = ErrorReply(
    b"ERR The 'default' user may do everything and can't be changed; its password is that of --password-file"
)
BAD_USER_NAME: Final = ErrorReply(
    b"ERR Usernames can't contain spaces or null characters; they are 1 to %d visible ASCII characters"
    % USER_NAME_BYTES_MAX
)
PASSWORD_AS_NAME: Final = ErrorReply(
    b"ERR ACL SETUSER takes the user's name first, and this looks like a password; nothing was done"
)
TOO_MANY_USERS: Final = ErrorReply(b"ERR there are %d users, and no more are possible" % USERS_MAX)
USERS_TOO_LARGE: Final = ErrorReply(
    b"ERR all users together would take more than %d bytes; nothing was changed" % USERS_BYTES_MAX
)
OTHER_SALT: Final = ErrorReply(
    b"TRYAGAIN the users were changed at the same time; nothing was done", by_node=True
)

_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")


def unknown_command(argv: list[bytes]) -> ErrorReply:
    """Return the error for an unknown command, quoting up to 128 bytes of its name and 128 of arguments."""
    shown = b""
    for word in argv[1:]:
        if len(shown) >= SHOWN_BYTES_MAX:
            break
        shown += b"'%b' " % _text(word, SHOWN_BYTES_MAX - len(shown))
    name = _text(argv[0], SHOWN_BYTES_MAX) if argv else b""
    # Line ends are replaced, so that client input can't forge another reply
    # (case 23 in docs/architecture/bad-inputs.md).
    text = b"ERR unknown command '%b', with args beginning with: %b" % (name, shown)
    return ErrorReply(text.translate(_LINE_ENDS))


def wrong_arity(name: bytes) -> ErrorReply:
    """Return the error for a wrong number of arguments. A subcommand is named like `client|id`."""
    return ErrorReply(b"ERR wrong number of arguments for '%b' command" % name.lower())


def no_permission(user: bytes, name: bytes) -> ErrorReply:
    """Return the error for a command that a user may not run. A subcommand is named like `CONFIG|GET`."""
    return ErrorReply(b"NOPERM User %b has no permissions to run the '%b' command" % (user, name.lower()))


def bad_modifier(modifier: bytes, problem: bytes) -> ErrorReply:
    """Return the error for an invalid ACL SETUSER modifier."""
    text = b"ERR Error in ACL SETUSER modifier '%b': %b" % (_text(modifier, SHOWN_BYTES_MAX), problem)
    return ErrorReply(text.translate(_LINE_ENDS))


def invalid_expire_time(command: bytes) -> ErrorReply:
    """Return the error for an invalid expiry time. `command` must be in lower case."""
    return ErrorReply(b"ERR invalid expire time in '%b' command" % command)


def shown(word: bytes) -> bytes:
    """Truncate and sanitize a client's argument for use in an error reply."""
    return _text(word, SHOWN_BYTES_MAX).translate(_LINE_ENDS)


def damaged_key(key: bytes) -> ErrorReply:
    """Return the error for a key whose pages are missing or overwritten."""
    text = b"ERR the key '%b' is damaged, and can only be deleted; see balsadb inspect --check"
    return ErrorReply(text % shown(key))


def unknown_subcommand(family: bytes, name: bytes) -> ErrorReply:
    """Return the error for an unknown subcommand."""
    text = b"ERR unknown subcommand '%b'. Try %b HELP." % (_text(name, SHOWN_BYTES_MAX), family)
    return ErrorReply(text.translate(_LINE_ENDS))


def _text(word: bytes, size: int) -> bytes:
    """Truncate an argument as C's printf would: at `size` bytes or the first NUL."""
    return word[:size].partition(b"\0")[0]


# ------------------------------------------------- commands that raise (rule S9)

READ_FAILED: Final = ErrorReply(b"ERR internal error: the command failed; the server's log has the traceback")


def undone(index: int) -> ErrorReply:
    """Return the reply to a command that raised an exception and is skipped because of a verdict."""
    return ErrorReply(
        b"ERR internal error: the command failed and was undone (log entry %d); the server's log has the "
        b"traceback" % index
    )


def skipped(index: int) -> ErrorReply:
    """Return the reply to a command whose whole log entry is skipped because of a verdict."""
    return ErrorReply(
        b"ERR internal error: log entry %d can't be applied and was skipped; nothing was done" % index
    )


def too_large(what: bytes, limit: int, unit: bytes) -> ErrorReply:
    """Return the reply to a command that exceeds a limit of the protocol."""
    return ErrorReply(b"ERR too large: %b may have at most %d %b; nothing was done" % (what, limit, unit))


def too_many_items(command: bytes, limit: int, instead: bytes) -> ErrorReply:
    """Return the reply to a command that would process too many items; it suggests using `instead`."""
    return ErrorReply(
        b"ERR %b would have to look at more than %d elements; use %b" % (command, limit, instead)
    )


def reply_too_long(limit: int) -> ErrorReply:
    """Return the reply to a command whose result has more than `limit` bytes."""
    return ErrorReply(b"ERR reply would exceed %d bytes; nothing was done" % limit)


def command_too_large(limit: int) -> ErrorReply:
    """Return the reply to a command that exceeds its write budget."""
    return ErrorReply(b"ERR command would change more than %d bytes; nothing was done" % limit)


def script_too_large(limit: int) -> ErrorReply:
    """Return the reply to a script that exceeds its write budget."""
    return ErrorReply(
        b"ERR script ended because it would change more than %d bytes; nothing was done" % limit
    )


def transaction_too_large(limit: int) -> ErrorReply:
    """Return the reply to a transaction that exceeds its write budget."""
    return ErrorReply(b"EXECABORT Transaction discarded because it would change more than %d bytes." % limit)
