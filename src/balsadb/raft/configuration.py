"""Configurations in the log: their encoding, which one is in force, and which change is legal.

A configuration takes effect as soon as it is appended (thesis 4.1). So when a suffix of the log is
truncated, the node returns to the configuration that was in force before it (rule M2).
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.errors import InvariantError, ProtocolError
from balsadb.raft.types import Configuration, Index, NodeId
from balsadb.util import crc32c
from balsadb.util.messagepack import Decoder

_DECODER: Final = Decoder(Configuration)


def encode_configuration(configuration: Configuration) -> bytes:
    """Encode a configuration as the payload of a MEMBERSHIP entry.

    Empty fields at the end are left out, so that the bytes are those of the releases that don't know them.
    """
    fields = msgspec.structs.astuple(configuration)
    unused = 0 if configuration.standbys else 1 if configuration.inherited else 2
    return msgspec.msgpack.encode(fields[: len(fields) - unused])


def fingerprint(configuration: Configuration) -> int:
    """Return a checksum by which two nodes can tell whether they mean the same configuration.

    The index of the configuration's entry can't serve for this, since a node that started from a snapshot
    does not know it. A configuration lists all removed ids, so a cluster never has the same configuration
    twice, unless a client address changes and changes back. `inherited` is left out, as older nodes drop it.
    """
    return crc32c.value(encode_configuration(msgspec.structs.replace(configuration, inherited=())))


def decode_configuration(payload: bytes) -> Configuration:
    """Decode the payload of a MEMBERSHIP entry. Raises ProtocolError when it is malformed."""
    try:
        return _DECODER.decode(payload)
    except msgspec.MsgspecError as error:
        raise ProtocolError(f"a MEMBERSHIP entry holds no configuration: {error}") from error


def change_fault(old: Configuration, new: Configuration) -> str | None:
    """Say why `new` must not follow `old`, or return None when it may.

    Voters change only through a joint configuration (thesis 4.3): one entry begins joint consensus, and a
    second one ends it. Any other change of voters could let two disjoint majorities decide.
    """
    if not new.voters:
        return "a configuration without voters can decide nothing"
    if set(new.learners) & {*new.voters, *new.outgoing}:
        return "a learner can't vote at the same time"
    if set(new.removed) & set(new.everyone()):
        return "a removed node id can't come back (rule P5)"
    if not (set(new.promote) <= set(new.learners) and set(new.retire) <= set(new.voters)):
        return "only learners can be promoted, and only voters can retire for them"
    if not set(new.standbys) <= set(new.learners) - set(new.promote):
        return "a standby is a learner that is not being promoted (rule M7)"
    if new.outgoing and new.promote:
        return "a joint configuration is finished before the next change begins (rule M2)"
    if not set(old.removed) <= set(new.removed):
        return "a removed node id can't be forgotten (rule P5)"
    same_voters = new.voters == old.voters
    if old.outgoing:
        legal = same_voters and new.outgoing in ((), old.outgoing)
    else:
        legal = (same_voters and not new.outgoing) or new.outgoing == old.voters
    if not legal:
        return (
            f"voters {old.voters} (outgoing {old.outgoing}) can't become {new.voters} "
            f"(outgoing {new.outgoing}) in one step"
        )
    return None


class ConfigurationLog:
    """The newest committed configuration, followed by those of all uncommitted entries."""

    __slots__ = ("_steps", "current", "gone", "index")

    def __init__(self, index: Index, configuration: Configuration) -> None:
        """Begin with the configuration in force at `index` (0: the initial one)."""
        self._steps: list[tuple[Index, Configuration]] = [(index, configuration)]
        self.current = configuration
        """The configuration in force."""
        self.index = index
        """Index of the log entry that holds the configuration in force."""
        self.gone = configuration.removed
        """Node ids whose removal is committed, and so can't be undone by a log truncation."""

    def append(self, index: Index, configuration: Configuration) -> None:
        """Put the configuration of a newly appended entry in force."""
        if index <= self.index:
            raise InvariantError(f"configuration of entry {index} appended after that of {self.index}")
        self._steps.append((index, configuration))
        self.current, self.index = configuration, index

    def rebase(self, index: Index, configuration: Configuration) -> None:
        """Restart from the configuration of a snapshot at `index`, keeping those of later entries.

        Configurations up to `index` are dropped, since the snapshot's configuration supersedes them.
        """
        later = [step for step in self._steps if step[0] > index]
        self._steps = [(index, configuration), *later]
        self.index, self.current = self._steps[-1]
        self.gone = configuration.removed

    def truncate(self, first: Index) -> bool:
        """Drop the configurations at index `first` and above; tell whether the one in force changed."""
        if self.index < first:
            return False
        while self._steps and self._steps[-1][0] >= first:
            self._steps.pop()
        if not self._steps:
            raise InvariantError(f"truncation at {first} removes the only known configuration")
        self.index, self.current = self._steps[-1]
        return True

    @property
    def settled(self) -> Configuration:
        """The newest configuration that is known to be committed, so that no truncation can undo it."""
        return self._steps[0][1]

    def may_vote(self, node: NodeId) -> bool:
        """Tell whether `node` votes in the configuration in force, or in one that a truncation could restore.

        A leader may append the configuration that removes it and then crash, as the only node with that
        entry. It won't vote for a shorter log, so it must be able to campaign itself until that configuration
        is committed (thesis 4.2.2).
        """
        return any(configuration.is_voter(node) for _, configuration in self._steps)

    def committed(self, commit: Index) -> None:
        """Drop the configurations that a newer committed one has superseded."""
        steps = self._steps
        while len(steps) > 1 and steps[1][0] <= commit:
            del steps[0]
        self.gone = steps[0][1].removed
