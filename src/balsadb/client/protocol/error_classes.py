"""Classifies error replies by what they say about the command, as in the table of docs/errors.md.

An error reply describes one *attempt* to send a command. What it means for the whole *call* depends on the
earlier attempts (rule S3). If an earlier attempt has an unknown outcome, only the state machine's reply for
that sequence number reveals the outcome; a rejection by the contacted node does not.

Only what a node says itself is classified (rule S11). It tags those errors, and any other is the command's
own reply, whatever its text. An unknown code of a node counts as a rejection of this attempt, and says
nothing about earlier ones.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from balsadb.client.protocol.history import REPLACED
from balsadb.protocol.errors import DISKS_FULL
from balsadb.protocol.reply import ErrorReply


class ErrorClass(Enum):
    """What an error reply says about whether the command ran."""

    NOT_APPLIED = "certainly not applied"
    """This attempt did not and will not run. It may be retried elsewhere or later."""
    OPEN = "may have been applied"
    """The outcome is unknown: only a retry within the session can tell."""
    EXPIRED = "session expired"
    """This attempt did not run, because its session has expired. No write of that session will run now."""
    DONE = "applied, reply not kept"
    """The command ran exactly once, but its reply is no longer stored."""
    ANSWERED = "command refused"
    """The command ran and failed, changing nothing. The session stores the error like any other reply."""
    NOT_LOGGED_IN = "not logged in"
    """This attempt was rejected before its command ran: the credentials are wrong or missing."""
    REFUSED = "attempt refused"
    """This attempt was rejected before its command ran, and retrying would not help."""


TEMPORARY: Final[tuple[ErrorClass, ...]] = ErrorClass.NOT_APPLIED, ErrorClass.OPEN
"""After these, another node or a later attempt may succeed."""

_BY_CODE: Final = {
    b"CLUSTERDOWN": ErrorClass.NOT_APPLIED,
    b"TRYAGAIN": ErrorClass.NOT_APPLIED,
    b"ELSEWHERE": ErrorClass.NOT_APPLIED,
    b"MOVED": ErrorClass.NOT_APPLIED,
    b"LOADING": ErrorClass.NOT_APPLIED,
    b"UNKNOWN": ErrorClass.OPEN,
    b"SESSIONEXPIRED": ErrorClass.EXPIRED,
    b"DONE": ErrorClass.DONE,
    b"NOAUTH": ErrorClass.NOT_LOGGED_IN,
    b"WRONGPASS": ErrorClass.NOT_LOGGED_IN,
    b"ERR": ErrorClass.ANSWERED,
    b"WRONGTYPE": ErrorClass.ANSWERED,
    b"INVALIDOBJ": ErrorClass.ANSWERED,
    b"BUSYGROUP": ErrorClass.ANSWERED,
    b"NOGROUP": ErrorClass.ANSWERED,
    b"OOM": ErrorClass.ANSWERED,
    b"NOSCRIPT": ErrorClass.ANSWERED,
    b"EXECABORT": ErrorClass.ANSWERED,
    # Some errors of the FT commands have no code, as in Redis Stack.
    b"Index": ErrorClass.ANSWERED,
    b"Alias": ErrorClass.ANSWERED,
    b"Unknown": ErrorClass.ANSWERED,
}

_BY_BEGINNING: Final = (
    # An error reply with one of these prefixes is classified here, not by its error code (`_BY_CODE`).
    (b"ERR max number of clients reached", ErrorClass.NOT_APPLIED),
    (b"TRYAGAIN the client has closed ", ErrorClass.REFUSED),
    (b"CROSSSLOT Keys in request ", ErrorClass.NOT_APPLIED),
    (b"CROSSSLOT the script ", ErrorClass.ANSWERED),
    (b"ERR AUTH <password> called without any password", ErrorClass.NOT_LOGGED_IN),
    (b"EXECABORT Transaction discarded because of", ErrorClass.REFUSED),
    (b"ERR unknown command ", ErrorClass.REFUSED),
    (b"ERR unknown subcommand or wrong number of arguments ", ErrorClass.ANSWERED),
    (b"ERR unknown subcommand ", ErrorClass.REFUSED),
    (b"ERR wrong number of arguments for ", ErrorClass.REFUSED),
    (b"ERR Command not allowed inside a transaction", ErrorClass.REFUSED),
    (b"ERR transaction is too large", ErrorClass.REFUSED),
    (b"ERR MULTI calls can not be nested", ErrorClass.REFUSED),
    (b"ERR EXEC without MULTI", ErrorClass.REFUSED),
    (b"ERR DISCARD without MULTI", ErrorClass.REFUSED),
    (b"ERR WATCH inside MULTI", ErrorClass.REFUSED),
    (b"ERR too many keys are watched", ErrorClass.REFUSED),
    (b"ERR the command needs a newer feature level", ErrorClass.REFUSED),
    (b"ERR Protocol error", ErrorClass.REFUSED),
    (b"OOM the cluster's disks have no room ", ErrorClass.REFUSED),
    # These errors come from the state machine, but reject the ONCE wrapper, so the wrapped command did not
    # run.
    (b"ERR the sequence number ", ErrorClass.REFUSED),
    (b"ERR sequence numbers and acknowledgements ", ErrorClass.REFUSED),
    (b"ERR Command not allowed inside ONCE", ErrorClass.REFUSED),
    (b"ERR a session's ", ErrorClass.REFUSED),
)

_SPECIAL: Final = frozenset(beginning.split(b" ", 1)[0] for beginning, _ in _BY_BEGINNING)


def judge_tagged(error: ErrorReply) -> ErrorClass:
    """Classify an error, which is the command's own reply unless its node has tagged it."""
    if not error.by_node:
        return ErrorClass.ANSWERED
    error_class = judge(error.text)
    return ErrorClass.REFUSED if error_class is ErrorClass.ANSWERED else error_class


def is_wrong_password(text: bytes) -> bool:
    """Tell whether an error rejects a login."""
    return text.startswith(b"WRONGPASS")


def is_of_full_disks(text: bytes) -> bool:
    """Tell whether an error refuses a write because the disks are full, and not for `maxmemory`."""
    return text == DISKS_FULL.text


def is_of_no_room(text: bytes) -> bool:
    """Tell whether an error refuses a write because of `maxmemory` or full disks."""
    return text.startswith(b"OOM ")


def is_of_permissions(text: bytes) -> bool:
    """Tell whether an error says that the user may not run a command."""
    return text.startswith(b"NOPERM ")


def is_of_used_number(text: bytes) -> bool:
    """Tell whether an error says that the session has run another command with this sequence number."""
    return text.startswith(b"ERR the sequence number was used ")


def is_of_watch_limit(text: bytes) -> bool:
    """Tell whether an error refuses a WATCH of too many keys."""
    return text.startswith(b"ERR too many keys")


def is_of_replaced_history(text: bytes) -> bool:
    """Tell whether an error is that of a command whose pin is broken."""
    return text == REPLACED.encode()


def is_aborted_exec(frame: bytes) -> bool:
    """Tell whether an encoded reply says that a transaction ran nothing."""
    return frame.startswith(b"-EXECABORT")


def fails_transaction(frame: bytes) -> bool:
    """Tell whether an encoded reply inside MULTI makes EXEC fail."""
    return not frame.startswith((b"+", b"-ERR MULTI calls can not be nested", b"-ERR WATCH inside MULTI"))


def without_denial(reason: str) -> str:
    """Remove a node's "nothing was done", which speaks only for the last attempt."""
    return reason.replace("; nothing was done", "")


def judge(text: bytes) -> ErrorClass:
    """Return what a node's own error (without its leading minus) says about the attempt that it answers."""
    code = text.split(b" ", 1)[0]
    if code in _SPECIAL:
        for beginning, error_class in _BY_BEGINNING:
            if text.startswith(beginning):
                return error_class
    return _BY_CODE.get(code, ErrorClass.REFUSED)
