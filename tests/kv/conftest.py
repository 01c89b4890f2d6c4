"""A state machine that is fed by hand."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any

import pytest

from balsadb.kv.apply.machine import SEQUENCE_GAP, Outcome, StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL, raise_level
from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.types.btree import Tree
from balsadb.protocol.reply import (
    ByProtocol,
    ErrorReply,
    MapReply,
    NullArray,
    Reply,
    SetReply,
    Status,
    Verbatim,
)
from cycles import no_cycles
from kv.old_batches import encode_batch


def plain(reply: Reply) -> Any:
    """Turn a reply into something easy to compare: simple strings and errors become `+OK` and `-ERR ...`."""
    match reply:
        case Status():
            return "+" + reply.text.decode()
        case ErrorReply():
            return "-" + reply.text.decode()
        case NullArray():
            return "null array"
        case ByProtocol():
            return plain(reply.resp2)
        case Verbatim():
            return reply.text
        case SetReply():
            return [plain(item) for item in reply.items]
        case MapReply():
            return {plain(key): plain(value) for key, value in reply.pairs}
        case list():
            return [plain(item) for item in reply]
        case _:
            return reply


def words(command: str | Sequence[bytes]) -> list[bytes]:
    """Return the argument vector of a command written as text, or as it is."""
    return command.encode().split() if isinstance(command, str) else list(command)


def at_level(machine: StateMachine, level: int = NEWEST) -> StateMachine:
    """Put an empty machine at a feature level, without spending a log entry on it."""
    raise_level(machine._space, [RAISE_LEVEL, b"%d" % level])
    if level >= 4:
        machine.databases.unmeasured = None  # as after a new cluster's RAFT.MEASURE
    if machine.features.pruned_expiry_index:
        machine.databases.unpruned = None
    return machine


def write(base: Any, checkpoint: Checkpoint) -> None:
    """Write a counted checkpoint to a base, as one batch."""
    batch = base.batch()
    for _ in checkpoint.build(batch):
        pass
    base.write(batch)


class Fed:
    """A machine of the cluster 1, 2, 3 whose next entry holds what a test says.

    It is at the newest feature level, unless the test names an older one.
    """

    def __init__(self, level: int = NEWEST) -> None:
        self.machine = at_level(StateMachine([1, 2, 3]), level)
        self.sequence = 0
        self.may_end_early = False
        """Whether an entry may leave commands out (rule S5). A test that does not expect it fails."""

    def apply(self, payload: bytes, reads: Sequence[tuple[int, list[bytes]]] = ()) -> Outcome:
        """Apply a payload as the next entry."""
        index = self.machine.applied_index + 1
        return self.machine.apply_commands(index, 1, 1000 * index, payload, reads)

    def batch(
        self, *commands: str | Sequence[bytes], reads: Sequence[tuple[int, str | Sequence[bytes]]] = ()
    ) -> list[Any]:
        """Run commands as node 1's next batch and return their replies in plain form."""
        slots = [(position, words(read)) for position, read in reads]
        return self.propose([words(command) for command in commands], slots)

    def propose(
        self,
        commands: list[list[bytes]],
        reads: Sequence[tuple[int, list[bytes]]] = (),
        callers: Sequence[Caller] = (),
    ) -> list[Any]:
        """Do the same with argument vectors, perhaps of several users."""
        self.sequence += 1
        level = self.machine.level
        lower = [argv for argv in commands if argv[:1] == [RAISE_LEVEL] and int(argv[1]) < level]
        assert callers or not lower, "a level never falls: start with Fed(level)"
        outcome = self.apply(encode_batch(1, 1, self.sequence, commands, callers, level), reads)
        assert outcome.ran
        if outcome.stop:
            assert self.may_end_early, f"the entry ends after {outcome.stop} commands"
            self.sequence += SEQUENCE_GAP
        return [plain(reply) for reply in outcome.replies]

    def do(self, command: str | Sequence[bytes]) -> Any:
        """Run one command in an entry of its own and return its reply in plain form."""
        [reply] = self.batch(command)
        return reply

    def read(self, command: str | Sequence[bytes]) -> Any:
        """Answer a read between entries."""
        argv = words(command)
        with no_cycles() if argv and argv[0].startswith(b"FT.") else nullcontext():
            return plain(self.machine.read(argv))

    def checkpoint(self) -> StateMetadata:
        """Write a checkpoint to the machine's backend, and return its metadata."""
        checkpoint = self.machine.freeze()
        while self.machine.store.key_count.count(checkpoint):
            pass
        write(self.machine.store.base, checkpoint)
        self.machine.written(checkpoint)
        return checkpoint.metadata

    def data(self) -> dict[bytes, tuple[bytes, int, int]]:
        """Return all records."""
        return dict(self.machine.store.sorted_items())


@pytest.fixture
def pages_read(monkeypatch) -> list[bytes]:
    """The names of the B+-tree pages that have been read."""
    names, read = [], Tree._page
    monkeypatch.setattr(
        Tree, "_page", lambda tree, name, *rest: names.append(name) or read(tree, name, *rest)
    )
    return names


@pytest.fixture
def fed() -> Fed:
    return Fed()
