"""Verifies a backup file, and checks the structure of the state in it in the same pass."""

from __future__ import annotations

from balsadb.kv.store.databases import Databases
from balsadb.kv.store.records import decode_record
from balsadb.kv.store.structure import Flaw, check_structure
from balsadb.storage.backup.file import BackupReader, Summary, open_backup
from balsadb.storage.state.checkpoint_batch import stored_name


def check_backup(path: str, seconds: float) -> tuple[Summary, list[Flaw]]:
    """Like `verify_backup`, but also return what was wrong in the state that was backed up."""
    with open_backup(path, seconds) as file:
        reader = BackupReader(file, path)
        info = reader.info
        databases = Databases()
        databases.load(info.databases, info.births, info.kinds)
        records = (
            (stored_name(key), decode_record(data)) for pairs in reader.blocks() for key, data in pairs
        )
        flaws = check_structure(records, databases, info.keys)
    assert reader.summary is not None
    return reader.summary, flaws
