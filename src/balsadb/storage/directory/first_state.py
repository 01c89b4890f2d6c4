"""The state with which an abandoned shard starts again, and how a node becomes its sole voter (rule D11).

    first-state.tmp/    being written by `balsadb shard abandon`
    first-state/        complete and synced, but without members; the node makes this `group-0/`

Only the node knows its id and its addresses, so it enters them itself.
"""

from __future__ import annotations

import secrets
import shutil
from contextlib import closing

from msgspec.structs import replace

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import ShardMap, decode_map, encode_map
from balsadb.kv.store.metadata import StateMetadata, encode_metadata
from balsadb.raft.configuration import encode_configuration
from balsadb.raft.types import Configuration, Member
from balsadb.storage.directory.datadir import FIRST_STATE, DataDirectory, random_store_id
from balsadb.storage.directory.meta import Meta
from balsadb.storage.directory.opening import open_log
from balsadb.storage.io.files import Files
from balsadb.storage.state.rocksdb import StateDirectory, StateStore, make_durable
from balsadb.storage.wal.log import WalOptions


def with_data(first: StateMetadata, backup: StateMetadata) -> StateMetadata:
    """Give a first state the records and settings of a backup. Its log deletes the keys of other shards."""
    shards = replace(decode_map(first.shards).sweeping(ShardMap()), is_swept=False)
    return replace(
        first,
        log_time_ms=max(first.log_time_ms, backup.log_time_ms),
        keys=backup.keys,
        databases=backup.databases,
        births=backup.births,
        kinds=backup.kinds,
        settings=backup.settings,
        events=backup.events,
        shards=encode_map(shards),
    )


def with_voter(first: StateMetadata, voter: Member, cluster_id: bytes) -> StateMetadata:
    """Give a first state its only member."""
    configuration = Configuration((voter.id,), members=(voter,), cluster_id=cluster_id)
    return replace(first, members=(voter.id,), configuration=encode_configuration(configuration))


def has_first_state(path: str, files: Files) -> bool:
    """Tell whether a data directory holds a first state that no node has taken."""
    return files.exists(f"{path}/{FIRST_STATE}") and not files.exists(f"{path}/group-0")


def take_first_state(path: str, files: Files, shard: str, voter: Member) -> None:
    """Make the directory that of the sole voter of `shard`. If this is interrupted, it can be repeated."""
    work = f"{path}/{FIRST_STATE}"
    voter = replace(voter, store_id=random_store_id())
    with closing(DataDirectory(path, files, files.lock(f"{path}/LOCK"))) as directory:
        state = StateDirectory(files, f"{work}/state").current().path
        with closing(StateStore(state)) as store:
            assert store.metadata is not None
            first = with_voter(store.metadata, voter, secrets.token_bytes(16))
            if (name := decode_map(first.shards).itself.name) != shard:
                raise UsageError(
                    f"{work} is for the shard {name}; move it to the directory of one of its nodes"
                )
            batch = store.batch()
            batch.metadata(encode_metadata(first))
            store.write(batch)
        make_durable(files, state)
        shutil.rmtree(f"{work}/wal", ignore_errors=True)
        open_log(files, f"{work}/wal", voter.store_id, WalOptions(), first, first.index)[0].close()
        directory.update_meta(Meta(voter.id, voter.store_id, "", admitted=True))
        files.rename(work, directory.group_path)
        files.sync_directory(path)
