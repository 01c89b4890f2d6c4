"""What operators are told about entries that fail and states that differ."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from balsadb.kv.state.faults import Fault
from balsadb.raft.types import Index, NodeId


class Skipped(msgspec.Struct, frozen=True):
    """An entry was applied without what verdicts have said to skip."""

    index: Index
    positions: tuple[int, ...]


class Unresolved(msgspec.Struct, frozen=True):
    """An entry has failed a while ago, and there is neither a verdict nor a node that has applied it."""

    fault: Fault


class Suspect(msgspec.Struct, frozen=True):
    """An entry is about to run that no process is known to have survived."""

    index: Index
    """0: the last one of them has run."""


class Diverged(msgspec.Struct, frozen=True):
    """This node's state differs from that of the nodes which count."""

    index: Index
    others: tuple[NodeId, ...]


class Disputed(msgspec.Struct, frozen=True):
    """The states of other nodes differ from this one's, and no majority says which is right."""

    index: Index
    others: tuple[NodeId, ...]


class Repairing(msgspec.Struct, frozen=True):
    """This node asks another one for a snapshot, to replace its own state."""

    donor: NodeId


class Repaired(msgspec.Struct, frozen=True):
    """It has installed one."""

    index: Index


Incident: TypeAlias = Fault | Skipped | Unresolved | Suspect | Diverged | Disputed | Repairing | Repaired
