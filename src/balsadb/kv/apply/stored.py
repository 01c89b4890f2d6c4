"""The parts of the replicated state besides the records, and how each is loaded, frozen and digested.

A new part needs a class here, a place at the end of `all_parts`, and its field in `StateMetadata`. Its digest
must be empty while it is unused, so that older releases compute the same.
"""

from __future__ import annotations

from typing import Any

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.protocol.features import features_at
from balsadb.kv.protocol.shard_map import decode_map
from balsadb.kv.state import checksum
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.ownership import Ownership
from balsadb.kv.state.parts import Parts
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.metadata import StateMetadata

type Fields = dict[str, Any]
"""Fields of `StateMetadata`, by name."""


def load_sessions(base: Backend, metadata: StateMetadata) -> Sessions:
    """Load the sessions from a storage backend; safe to call in a worker thread."""
    by_user = features_at(metadata.level).user_sessions
    return Sessions.load(base.sessions(), metadata.log_time_ms, metadata.term_time_ms, by_user)


class StoredState:
    """A checkpoint or snapshot to load."""

    def __init__(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None) -> None:
        self.base = base
        self.metadata = metadata
        self.sessions = sessions
        """The sessions, if they are loaded already."""


class StatePart:
    """A part of the replicated state."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        """Replace this part with the stored one."""
        raise NotImplementedError

    def fields(self, space: Keyspace) -> Fields:
        """Return what a checkpoint's metadata holds of this part."""
        return {}

    def freeze(self, space: Keyspace, checkpoint: Checkpoint) -> None:
        """Add the changes since the last checkpoint, if this part is too large for the metadata."""

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        """Return what the header of a digest holds of this part."""
        raise NotImplementedError


class _Digests(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        space.state.digests.load(source.metadata.digests)

    def fields(self, space: Keyspace) -> Fields:
        return {"digests": tuple(space.state.digests.kept.items())}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return (list(space.state.digests.kept.items()),)


class _RecordCount(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        space.store.restore(source.base, source.metadata.keys)
        # After a rollback or a repair, a vector's serial number may stand for another vector (rule X3).
        space.change_state(search_cache=space.state.search_cache.renewed())

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return (len(space.store),)


class _Sessions(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        loaded = source.sessions
        space.change_state(sessions=load_sessions(source.base, source.metadata) if loaded is None else loaded)

    def fields(self, space: Keyspace) -> Fields:
        return {"term_time_ms": space.state.sessions.term_ms}

    def freeze(self, space: Keyspace, checkpoint: Checkpoint) -> None:
        checkpoint.sessions = space.state.sessions.freeze()

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return space.state.sessions.term_ms, len(space.state.sessions)


class _Users(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        space.state.users.load(source.metadata.users)

    def fields(self, space: Keyspace) -> Fields:
        return {"users": space.state.users.data}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return (space.state.users.data,) if space.state.users.data else ()


class _Databases(StatePart):
    """The feature level, the databases, and the offset of log time: what level 3 has introduced."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        metadata = source.metadata
        space.features.set_level(metadata.level)
        space.databases.load(metadata.databases, metadata.births, metadata.kinds)
        space.change_state(ahead_ms=metadata.ahead_ms)

    def fields(self, space: Keyspace) -> Fields:
        fields: Fields = {"level": space.features.level, "ahead_ms": space.state.ahead_ms}
        if space.features.level:
            databases = space.databases
            fields.update(databases=databases.plain(), births=databases.last_id, kinds=tuple(databases.kinds))
        return fields

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        level, databases = space.features.level, space.databases
        return (level, databases.plain(), databases.last_id, space.state.ahead_ms) if level else ()


class _Programs(StatePart):
    """Scripts and libraries."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        space.state.scripts.load(source.metadata.scripts)
        space.change_state(libraries=Libraries(source.metadata.libraries))

    def fields(self, space: Keyspace) -> Fields:
        return {"scripts": space.state.scripts.plain(), "libraries": space.state.libraries.kept}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return (space.state.scripts.plain(), *space.state.libraries.kept) if space.features.level else ()


class Safeguards(StatePart):
    """What protects a cluster from a command that raises (rule S9), and from divergence (rule S10)."""

    def __init__(self) -> None:
        self.checksum = 0
        """Running checksum of the changes made by all entries since feature level 4."""
        self.appliers = b""
        """The encoded list of the processes that may apply entries, from the latest entry that had one."""
        self.expiry_paused_ms = 0
        """Log time until which active expiry is paused, because it has raised an exception."""
        self._buffer = bytearray()

    def extend(self, space: Keyspace, ran: bool, skips: tuple[int, ...]) -> None:
        """Add the entry that has just been applied to the running checksum."""
        state = space.state
        # Sessions, scripts and users enter the checksum only by their counts and sizes.
        programs = len(state.scripts), len(state.libraries.kept), len(state.users.data)
        space.checksum_input.append(
            (ran, skips, len(state.sessions), state.sessions.bytes, programs, state.classes)
        )
        self.checksum = checksum.extend(self.checksum, space.checksum_input, self._buffer)

    def load(self, space: Keyspace, source: StoredState) -> None:
        """Replace the checksum, the appliers and the pause."""
        metadata = source.metadata
        self.checksum, self.appliers = metadata.checksum, metadata.appliers
        self.expiry_paused_ms = metadata.expiry_paused_ms

    def fields(self, space: Keyspace) -> Fields:
        """Return the checksum, the appliers and the pause."""
        return {
            "checksum": self.checksum,
            "appliers": self.appliers,
            "expiry_paused_ms": self.expiry_paused_ms,
        }

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        """Return the same, once they are in use."""
        is_used = self.checksum or self.appliers
        return (self.checksum, self.appliers, self.expiry_paused_ms) if is_used else ()


class _Settings(StatePart):
    """All that CONFIG SET changes for the cluster."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        space.change_state(settings=ClusterSettings(source.metadata.settings))
        space.choose_events(source.metadata.events)

    def fields(self, space: Keyspace) -> Fields:
        return {"events": space.state.classes, "settings": space.state.settings.changed}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        state = space.state
        return (state.classes, *state.settings.changed) if state.classes else state.settings.changed


class _Usage(StatePart):
    """The size of each database, and its number of keys with a TTL."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        space.databases.load_usage(source.metadata.usage, space.state.settings.memory.limited())

    def fields(self, space: Keyspace) -> Fields:
        return {"usage": space.databases.usage()} if space.features.key_sizes else {}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        if not space.features.key_sizes:
            return ()
        space.settle_ttls()  # counting the records has checked all blind writes
        return (space.databases.usage(),)


class _LargeRequests(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        space.change_state(parts=Parts(source.base.parts()))

    def freeze(self, space: Keyspace, checkpoint: Checkpoint) -> None:
        checkpoint.parts = space.state.parts.freeze()

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        counts = space.state.parts.counts()
        return (counts,) if counts else ()


class _Shards(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        if source.metadata.shards != space.state.shards.data:
            try:
                space.change_state(shards=Ownership(decode_map(source.metadata.shards)))
            except msgspec.MsgspecError as error:
                raise LocalFault(f"the shard map in the state can't be read: {error}") from error

    def fields(self, space: Keyspace) -> Fields:
        return {"shards": space.state.shards.data}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        return (space.state.shards.data,) if space.state.shards.data else ()


class _Removals(StatePart):
    def load(self, space: Keyspace, source: StoredState) -> None:
        try:
            space.removals.load(source.metadata.removals)
        except msgspec.MsgspecError as error:
            raise LocalFault(f"the trace of removed keys in the state can't be read: {error}") from error

    def fields(self, space: Keyspace) -> Fields:
        return {"removals": space.removals.encode()}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        data = space.removals.encode()
        return (data,) if data else ()


class _Pruning(StatePart):
    """The position and the counts of `kv.apply.pruning`."""

    def load(self, space: Keyspace, source: StoredState) -> None:
        databases, stored = space.databases, source.metadata.pruning
        databases.unpruned, databases.expiry_entries, databases.extended_ttls = stored or (b"", 0, 0)

    def fields(self, space: Keyspace) -> Fields:
        return {"pruning": self.digest(space) or None}

    def digest(self, space: Keyspace) -> tuple[object, ...]:
        databases = space.databases
        if databases.unpruned == b"":
            return ()
        return databases.unpruned, databases.expiry_entries, databases.extended_ttls


def all_parts(safeguards: Safeguards) -> list[StatePart]:
    """Return the parts in the order in which they are loaded. The digest's format depends on it."""
    return [
        _Digests(),
        _RecordCount(),
        _Sessions(),
        _Users(),
        _Databases(),
        _Programs(),
        safeguards,
        _Settings(),
        _Usage(),
        _LargeRequests(),
        _Shards(),
        _Removals(),
        _Pruning(),
    ]
