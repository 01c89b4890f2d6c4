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
    """Identifies the run of the node's process that created the batch."""
    sequence: int
    """Number of the batch within the boot; the first is 1."""
    commands: list[list[bytes]]
    """Argument vectors, transactions flattened."""


class Caller(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """The user who sent a range of a batch's commands."""

    start: int
    """Position of the first command of the range."""
    count: int
    """Number of commands in the range, including those inside transactions."""
    user: bytes
    born: int
    """Log index at which the user was created; 0 for `default`."""


class SelectedCaller(Caller, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """A caller, with the database that is selected at the start of its commands."""

    database: int = 0


class CallerBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch in which not all commands are those of `default`."""

    askers: list[Caller] = []
    """Sorted by position. Commands outside these ranges belong to `default`."""


class SelectedBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch that names the database of each caller."""

    askers: list[SelectedCaller] = []
    """Sorted by position. Commands outside these ranges belong to `default`, in database 0."""
