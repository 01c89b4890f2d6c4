"""Turns a node's directory into that of the sole voter of its cluster, under a new cluster id (rule M4).

This recovers a cluster that has permanently lost its majority. The new state is the node's own, sessions
included, with its whole log applied and then one more entry, the new configuration. To the node it looks like
an installed snapshot. So startup needs no special case, and

* nodes that join later never get an entry with the old members or the old cluster id, because the log
  restarts after the snapshot. If the new configuration were just appended to the log, they would;
* the other nodes of the old cluster are refused, because the cluster id differs. The configuration lists the
  old cluster id, so that they can be told why, and marks their node ids as removed;
* the term is above every term that any of the survivors knows, so no earlier proposal can take effect;
* entries that were not known to be committed are committed, since no other node is left to decide;
* a shard stays in its family, without its newcomers, and without the databases of splits that its log lacks.

The recovery takes effect atomically, when `state/CURRENT` is switched to the new state. If the process is
killed before or after that, the next start or recovery removes the leftovers or finishes the work.
"""

from __future__ import annotations

import os.path
import shutil
from contextlib import closing
from typing import Final

import msgspec

from balsadb.errors import InvariantError, UsageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.shard_map import ShardMap, decode_map, encode_map
from balsadb.kv.store.metadata import StateMetadata, encode_metadata, state_version
from balsadb.raft.configuration import decode_configuration, encode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.options import Recovered
from balsadb.raft.types import Configuration, Index, Member, Term
from balsadb.replica.recovery.appliers import verdicts_in
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.directory.meta import Meta
from balsadb.storage.directory.opening import open_log
from balsadb.storage.io.files import Files
from balsadb.storage.repair.recovered_map import NO_SHARDS, after_recovery
from balsadb.storage.repair.survivors import Survivor, initial
from balsadb.storage.repair.view import apply_stored, first_members
from balsadb.storage.state.rocksdb import Current, StateDirectory, StateStore, make_durable
from balsadb.storage.wal.log import Wal, WalOptions

READ_BYTES_MAX: Final = 4 * 1024 * 1024
"""Bytes of entries that are applied at a time."""
CHECKPOINT_KEYS: Final = 4_096
CHECKPOINT_BYTES: Final = 4 * 1024 * 1024
"""Amount of buffered changes that triggers a checkpoint, as in a running node (`replica.limits`)."""


def make_sole_voter(
    files: Files, chosen: Survivor, term: Term, cluster_id: bytes, lost: ShardMap = NO_SHARDS
) -> Configuration:
    """Make the chosen node the sole voter of the cluster `cluster_id`; return the new configuration.

    `term` must be above every term of the old cluster. `lost` has the shards that were split off after the
    end of the log. Raises UsageError when the directory is in use or its log has changed since it was
    inspected, DataError when it is corrupt, StorageError when a file operation fails. Even after an error,
    the recovery has taken effect either completely or not at all.
    """
    directory = DataDirectory.open(chosen.place, files, chosen.node, chosen.beginning)
    try:
        meta, states = directory.meta, StateDirectory(files, directory.state_path)
        # Work in `outgoing/`, which `open` deletes, so that a killed recovery leaves no garbage.
        outgoing = directory.outgoing_path
        files.make_directories(outgoing)
        work = f"{outgoing}/recovered"
        try:
            new, held = _build(files, directory, states.current(), chosen, work, term, cluster_id)
            _rewrite_shards(work, held, lost)
            make_durable(files, work)
            states.clean()
            fresh = states.fresh()
            files.rename(work, fresh)
            files.sync_directory(states.path)
        finally:
            shutil.rmtree(outgoing, ignore_errors=True)
        states.switch(os.path.basename(fresh), held.index)
        # The recovery has now taken effect. `open_log` drops the old log; if this process dies first, the
        # node does so at its next start.
        installed = states.current().installed
        wal, _ = open_log(files, directory.wal_path, meta.store_id, WalOptions(), held, installed)
        wal.close()
        # If `META` came from an old copy, its boot counter is below the one in the state, and the node would
        # refuse to start. Raising the counter is safe, because no proposal from before the recovery can
        # arrive any more (rule P2).
        boot = next((boot for node, boot, _ in held.origins if node == meta.node_id), 0)
        directory.update_meta(
            msgspec.structs.replace(meta, cluster_id=new.cluster_id, boot=max(meta.boot, boot))
        )
        states.clean()
        return new
    finally:
        directory.close()


def _build(
    files: Files,
    directory: DataDirectory,
    current: Current,
    chosen: Survivor,
    path: str,
    term: Term,
    cluster_id: bytes,
) -> tuple[Configuration, StateMetadata]:
    """Build the recovered state at `path` from the current state and log, leaving both in place."""
    meta = directory.meta
    store = StateStore(current.path)
    try:
        held = store.metadata
        wal, recovered = open_log(
            files, directory.wal_path, meta.store_id, WalOptions(), held, current.installed
        )
        try:
            if (recovered.last_index, _term_of(recovered)) != (chosen.last_index, chosen.last_term):
                raise UsageError(f"{chosen.place} has changed since it was looked at; look again")
            store.copy_to(path).close()
            new = successor(configuration_in_force(held, recovered, meta), meta, cluster_id)
            return new, _advance(path, wal, recovered, meta, new, term)
        finally:
            wal.close()
    finally:
        store.close()


def _rewrite_shards(path: str, held: StateMetadata, lost: ShardMap) -> None:
    """Replace the shard map of the recovered state at `path`, if its cluster has one."""
    if held.shards or lost.shards:
        shards = after_recovery(decode_map(held.shards), lost, held.log_time_ms)
        version = state_version(held.level)
        with closing(StateStore(path)) as store:
            batch = store.batch()
            batch.metadata(
                encode_metadata(msgspec.structs.replace(held, version=version, shards=encode_map(shards)))
            )
            store.write(batch)


def successor(old: Configuration, meta: Meta, cluster_id: bytes) -> Configuration:
    """Return the configuration in which the node is the sole voter and all others are removed."""
    member = old.member(meta.node_id)
    peer, client = ("", "") if member is None else (member.peer_address, member.client_address)
    return Configuration(
        voters=(meta.node_id,),
        removed=tuple(sorted({*old.removed, *old.everyone()} - {meta.node_id})),
        members=(Member(meta.node_id, peer, client, meta.store_id),),
        cluster_id=cluster_id,
        former=(*old.former, old.cluster_id),
        inherited=old.inherited,
    )


def configuration_in_force(held: StateMetadata | None, recovered: Recovered, meta: Meta) -> Configuration:
    """Return the newest configuration in a stopped node's log or state."""
    if recovered.memberships:
        return decode_configuration(payload_of(recovered.memberships[-1]))
    if held is not None and held.configuration:
        return decode_configuration(held.configuration)
    return initial(meta)


def _term_of(recovered: Recovered) -> Term:
    return recovered.terms[-1][1] if recovered.terms else 0


def _advance(
    path: str, wal: Wal, recovered: Recovered, meta: Meta, new: Configuration, term: Term
) -> StateMetadata:
    """Apply the rest of the log to the state at `path`, and then an entry with the configuration `new`."""
    store = StateStore(path)
    try:
        machine = StateMachine(first_members(meta, recovered), store, store.metadata)
        last = recovered.last_index
        skips = verdicts_in(recovered.appliers)
        while machine.applied_index < last:
            _apply_some(machine, store, wal, last, skips)
        payload, index = encode_configuration(new), last + 1
        machine.apply_membership(index, term, machine.log_time_ms, new.voters, new.removed, payload)
        _bring(machine, store)
        held = store.metadata
        assert held is not None
        return held
    finally:
        store.close()


def _apply_some(
    machine: StateMachine, store: StateStore, wal: Wal, last: Index, skips: dict[Index, tuple[int, ...]]
) -> None:
    entries = wal.read(machine.applied_index + 1, last, READ_BYTES_MAX)
    if not entries:
        raise InvariantError(f"entry {machine.applied_index + 1} is not in the log that was just opened")
    for entry in entries:
        apply_stored(machine, entry, skips)
        changed_bytes = machine.changed_bytes - machine.store.buffer.longest_edited
        full = machine.changed_keys >= CHECKPOINT_KEYS or changed_bytes >= CHECKPOINT_BYTES
        if full or machine.store.buffer.cleared:
            _bring(machine, store)


def _bring(machine: StateMachine, store: StateStore) -> None:
    """Write the state machine's buffered changes to `store` as one checkpoint."""
    checkpoint = machine.freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    file = store.batch()
    for _ in checkpoint.build(file):
        pass
    store.write(file)
    machine.written(checkpoint)
