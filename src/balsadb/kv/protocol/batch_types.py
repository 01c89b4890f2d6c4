"""What a batch of commands says. `batch.py` makes and reads the payload that carries it."""

from __future__ import annotations

import msgspec


class Batch(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """Commands in the order in which their origin took them, with the origin's name for them (rule P2).

    With one more field it is no batch of this format: a node that skipped the field would run the rest
    otherwise than a version that knows it (rule S4).
    """

    node: int
    """The node whose clients sent the commands."""
    boot: int
    """Which start of that node's process made the batch."""
    sequence: int
    """Number of the batch within the boot; the first is 1."""
    commands: list[list[bytes]]
    """Argument vectors, transactions flattened."""


class Caller(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """Whose commands some of a batch are."""

    start: int
    """Position of the first one."""
    count: int
    """How many they are, those inside of transactions included."""
    user: bytes
    born: int
    """Log index at which that user was made; 0 for `default`."""


class SelectedCaller(Caller, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """The same, and in which database the commands begin."""

    database: int = 0


class CallerBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch in which not all commands are those of `default`."""

    askers: list[Caller] = []
    """Ascending; all other commands are those of `default`."""


class SelectedBatch(Batch, frozen=True, array_like=True, gc=False):
    """A batch that names the database of each asker."""

    askers: list[SelectedCaller] = []
    """Ascending; all other commands are those of `default` in database 0."""
