"""Every exception that BalsaDB raises, in one hierarchy grouped by how to handle them.

    BalsaError
    ├── InvariantError        our bug: the node stops with the error message, never continues
    ├── ProtocolError         the peer's or client's bug: close that connection alone
    ├── LocalFault            this machine or its disk: the node stops; the message names the remedy
    │   ├── StorageError      a file operation failed; nothing is acknowledged after it
    │   ├── DataError         data on disk can't be trusted: file, offset, remedy
    │   ├── ViewClosed        a long read has lost its read view; only that read ends
    │   ├── UnknownFormat     a newer version has written to the log
    │   └── EntriesLost       the disk has lost what this node had acknowledged
    ├── UsageError            the operator's or caller's input: an error message, exit status 2
    └── ClientError           what a Clerk raises to its caller
        ├── NotApplied        certainly did not happen; safe to do again
        │   └── NoServer      no server could be reached at all
        ├── OutcomeUnknown    may have happened; doing it again may do it twice
        │   └── SessionExpired  the session that could have told the outcome has expired
        ├── LeaseLost         the lease on a lock or a job has expired
        ├── ReplyLost         happened exactly once, but its reply is no longer stored
        └── CommandError      the database refused the command deterministically; nothing changed
            └── AuthenticationError  the credentials are missing or wrong

Names never shadow Python's builtins. Data is carried in attributes, not in message strings.
"""

from __future__ import annotations


class BalsaError(Exception):
    """Base of everything raised on purpose by this package."""


class InvariantError(BalsaError):
    """An invariant is violated, which means a bug in BalsaDB. The node stops."""


class ProtocolError(BalsaError):
    """The other end of a connection violated the protocol. The connection is closed."""


class LocalFault(BalsaError):
    """A local problem keeps this node from running. It stops, and the message says what to do."""


class StorageError(LocalFault):
    """A write, sync, rename or read of a file failed. The node acknowledges nothing more (rule W4)."""


class DataError(LocalFault):
    """Data on disk is corrupt or can't be trusted.

    `path` names the file, and `offset` the first suspect byte (None for the whole file). `remedy` tells the
    operator what to do.
    """

    def __init__(self, path: str, offset: int | None, problem: str, remedy: str) -> None:
        self.path = path
        self.offset = offset
        self.problem = problem
        self.remedy = remedy
        where = path if offset is None else f"{path} at offset {offset}"
        super().__init__(f"{where}: {problem}. {remedy}")


class UnknownFormat(LocalFault):
    """The log holds a batch of commands in a newer format, so the node stops instead of diverging."""

    def __init__(self, version: int, newest: int) -> None:
        self.version = version
        super().__init__(
            f"the log holds a command batch of format {version} and this BalsaDB reads format "
            f"{newest} at most. Start a newer BalsaDB on this data directory."
        )


class EntriesLost(LocalFault):
    """This node's log lacks entries that it had acknowledged, as the leader's records show.

    `index` is the last entry that the leader counts as durable on this node.
    """

    def __init__(self, index: int, last: int, leader: int) -> None:
        self.index = index
        super().__init__(
            f"this node had acknowledged entry {index} to node {leader}, and its log ends at entry {last}: "
            "the disk has lost data. Check the disk, then replace the node by a new one under a new id; "
            "never start this id again on an emptied directory."
        )


class UsageError(BalsaError):
    """A flag, address or argument is invalid. The CLI prints the message and exits with status 2."""


class ClientError(BalsaError):
    """Base of the exceptions that a Clerk raises."""


class NotApplied(ClientError):
    """The operation certainly did not take effect, and is safe to retry."""


class NoServer(NotApplied):
    """No server could be reached, so nothing was sent."""


class OutcomeUnknown(ClientError):
    """The operation was sent and no reply came. It may have taken effect, so a retry may repeat it."""


class SessionExpired(OutcomeUnknown):
    """The session expired before the outcome was known.

    The operation may have taken effect, once, and can't take effect from now on.
    """


class ReplyLost(ClientError):
    """The operation took effect exactly once, but the retry could not be given its reply."""


class LeaseLost(ClientError):
    """The lease on a lock, a job or a similar resource has expired, and another client may hold it."""


_WITH_CODE = {
    "Index already exists": "ERR Index already exists",
    "Alias already exists": "ERR Alias already exists",
    "Alias does not exist": "ERR Alias does not exist",
    "Unknown index name": "ERR Unknown index name: no such index",
}
"""The errors that a node sends without a code, and the texts that programs see."""


class CommandError(ClientError):
    """The server replied with an error. `code` is the first word of the reply, such as WRONGTYPE."""

    def __init__(self, message: str) -> None:
        message = _WITH_CODE.get(message, message)
        self.code = message.split(" ", 1)[0]
        super().__init__(message)


class AuthenticationError(CommandError):
    """Authentication failed, so nothing was done.

    `code` is NOAUTH if no password was given, WRONGPASS if the user name or password is wrong, and ERR if the
    servers have no password.
    """
