"""Classifies error replies by what they say about the command, as in the table of docs/errors.md.

An error reply describes one *attempt* to send a command. What it means for the whole *call* depends on the
earlier attempts (rule S3). If an earlier attempt has an unknown outcome, only the state machine's reply for
that sequence number reveals the outcome; a rejection by the contacted node does not.

Only what a node says itself is classified (rule S11). It tags those errors, and any other is the command's
own reply, whatever its text. An unknown code of a node counts as a rejection of this attempt, and says
nothing about earlier ones.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Final

from balsadb.kv.protocol.reply import ErrorReply


class Verdict(Enum):
    """What an error reply says about whether the command ran. Unrelated to the verdict entries of the log."""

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


_BY_CODE: Final = {
    b"CLUSTERDOWN": Verdict.NOT_APPLIED,
    b"TRYAGAIN": Verdict.NOT_APPLIED,
    b"LOADING": Verdict.NOT_APPLIED,
    b"UNKNOWN": Verdict.OPEN,
    b"SESSIONEXPIRED": Verdict.EXPIRED,
    b"DONE": Verdict.DONE,
    b"NOAUTH": Verdict.NOT_LOGGED_IN,
    b"WRONGPASS": Verdict.NOT_LOGGED_IN,
    b"ERR": Verdict.ANSWERED,
    b"WRONGTYPE": Verdict.ANSWERED,
    b"INVALIDOBJ": Verdict.ANSWERED,
    b"BUSYGROUP": Verdict.ANSWERED,
    b"NOGROUP": Verdict.ANSWERED,
    b"OOM": Verdict.ANSWERED,
    b"NOSCRIPT": Verdict.ANSWERED,
    b"EXECABORT": Verdict.ANSWERED,
}

_BY_BEGINNING: Final = (
    # An error reply with one of these prefixes is classified here, not by its error code (`_BY_CODE`).
    (b"ERR max number of clients reached", Verdict.NOT_APPLIED),
    (b"ERR AUTH <password> called without any password", Verdict.NOT_LOGGED_IN),
    (b"EXECABORT Transaction discarded because of", Verdict.REFUSED),
    (b"ERR unknown command ", Verdict.REFUSED),
    (b"ERR unknown subcommand or wrong number of arguments ", Verdict.ANSWERED),
    (b"ERR unknown subcommand ", Verdict.REFUSED),
    (b"ERR wrong number of arguments for ", Verdict.REFUSED),
    (b"ERR Command not allowed inside a transaction", Verdict.REFUSED),
    (b"ERR transaction is too large", Verdict.REFUSED),
    (b"ERR MULTI calls can not be nested", Verdict.REFUSED),
    (b"ERR EXEC without MULTI", Verdict.REFUSED),
    (b"ERR DISCARD without MULTI", Verdict.REFUSED),
    (b"ERR WATCH inside MULTI", Verdict.REFUSED),
    (b"ERR too many keys are watched", Verdict.REFUSED),
    (b"ERR Protocol error", Verdict.REFUSED),
    (b"OOM the cluster's disks have no room ", Verdict.REFUSED),
    # These errors come from the state machine, but reject the ONCE wrapper, so the wrapped command did not
    # run.
    (b"ERR the sequence number ", Verdict.REFUSED),
    (b"ERR sequence numbers and acknowledgements ", Verdict.REFUSED),
    (b"ERR Command not allowed inside ONCE", Verdict.REFUSED),
    (b"ERR a session's ", Verdict.REFUSED),
)

_SPECIAL: Final = frozenset(beginning.split(b" ", 1)[0] for beginning, _ in _BY_BEGINNING)


_OF_OLDER_NODES: Final = (
    rb"(CLUSTERDOWN|TRYAGAIN) .*(; nothing was done|certainly not applied|confirms it|to another one)"
    rb"|UNKNOWN .*; the command may have been applied"
    rb"|LOADING (BalsaDB is replaying its log|this node.*; use another node)"
    rb"|SESSIONEXPIRED there is no such session, or no more; this request did nothing"
    rb"|DONE the command was done exactly once, and .*"
    rb"|NOAUTH Authentication required\."
    rb"|(NOPERM|OOM|ERR) .*; this request did nothing"
    rb"|NOPERM User \S+ has no permissions to run the 'once' command"
    rb"|ERR unknown command .*"
)
"""The errors with which the releases that have no tags may refuse a script."""


def judge_tagged(error: ErrorReply) -> Verdict:
    """Classify an error on a connection whose node tags its own."""
    if not error.by_node:
        return Verdict.ANSWERED
    verdict = judge(error.text)
    return Verdict.REFUSED if verdict is Verdict.ANSWERED else verdict


def may_be_a_refusal(text: bytes) -> bool:
    """Tell whether the error reply to a script has the wording of a node that has no tags."""
    return re.fullmatch(_OF_OLDER_NODES, text) is not None


def judge(text: bytes) -> Verdict:
    """Return what a node's own error (without its leading minus) says about the attempt that it answers."""
    code = text.split(b" ", 1)[0]
    if code in _SPECIAL:
        for beginning, verdict in _BY_BEGINNING:
            if text.startswith(beginning):
                return verdict
    return _BY_CODE.get(code, Verdict.REFUSED)
