"""Events for the operator about failed entries and diverged states."""

from __future__ import annotations

import msgspec

from balsadb.kv.state.faults import Fault
from balsadb.raft.types import Index, NodeId


class Skipped(msgspec.Struct, frozen=True):
    """An entry was applied without the commands at `positions`, which verdicts said to skip."""

    index: Index
    positions: tuple[int, ...]


class Unresolved(msgspec.Struct, frozen=True):
    """An entry raised an exception, and `request_timeout_ms` later it still has no verdict and no node has
    applied it."""

    fault: Fault


class Suspect(msgspec.Struct, frozen=True):
    """An entry that may have crashed the previous process is about to run."""

    index: Index
    """The entry's index; 0 once the last suspect entry has run."""


class Diverged(msgspec.Struct, frozen=True):
    """This node's state differs from that of a majority, or of the node that the operator trusts."""

    index: Index
    others: tuple[NodeId, ...]


class Disputed(msgspec.Struct, frozen=True):
    """The states of other nodes differ from this one's, and no majority says which is right."""

    index: Index
    others: tuple[NodeId, ...]


class Repairing(msgspec.Struct, frozen=True):
    """This node is requesting a snapshot from `donor`, to replace its own state."""

    donor: NodeId


class Repaired(msgspec.Struct, frozen=True):
    """This node has replaced its state with a snapshot."""

    index: Index


type Incident = Fault | Skipped | Unresolved | Suspect | Diverged | Disputed | Repairing | Repaired
