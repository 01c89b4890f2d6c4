"""The decoded form of a batch of commands. `batch.py` encodes and decodes the payload."""

from __future__ import annotations

import msgspec


class Batch(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """Commands in the order in which their origin received them, with the batch's unique id (rule P2).

    Unknown fields are rejected: a node that ignored one would apply the batch differently from a version that
    knows it (rule S4).
    """

    node: int
    """The node whose clients sent the commands."""
    boot: int
    """The origin's boot counter, which identifies the process that created the batch."""
    sequence: int
    """Sequence number of the batch among those of the same boot; the first is 1."""
    commands: list[list[bytes]]
    """The argument vectors. A transaction is an EXEC header followed by its commands."""


class Caller(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """A range of commands in a batch, and the ACL user who sent them."""

    start: int
    """Position of the first command of the range."""
    count: int
    """Number of commands in the range, including those inside transactions."""
    user: bytes
    born: int
    """Log index at which the user was created; 0 for `default`."""


class SelectedCaller(Caller, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """A `Caller` with the database that is selected at the start of its commands."""

    database: int = 0


class CallerBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch in which some commands come from ACL users other than `default`."""

    askers: list[Caller] = []
    """The ranges of commands sent by ACL users, sorted by position. Other commands belong to `default`."""


class SelectedBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch that records the ACL user and the selected database for each range of commands."""

    askers: list[SelectedCaller] = []
    """The ranges of commands, sorted by position. All other commands belong to `default`, in database 0."""
