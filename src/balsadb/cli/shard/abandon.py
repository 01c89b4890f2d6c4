"""shard abandon: give up the data of a lost shard, and start it again, empty or from a backup (rule D11)."""

from __future__ import annotations

import os
import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from balsadb.cli.backup.text import show_time
from balsadb.cli.shard.family import Found, ask_all, find_shards
from balsadb.cli.shard.first_settings import choose_settings
from balsadb.cli.shard.shares import find_parts
from balsadb.cli.signals import stopped_like_ctrl_c
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.contact import Contact, MissingFlags
from balsadb.errors import BalsaError, ClientError, CommandError, UsageError
from balsadb.kv.protocol.shard_map import HOME, decode_map
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.store.databases import Databases
from balsadb.kv.store.metadata import StateMetadata, decode_metadata
from balsadb.kv.store.pages import SEARCH_INDEX
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.shards.reports import ASK_FOR_REPORT
from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.into_shard import Source, check_target, writing_first_state
from balsadb.storage.directory.datadir import SHARDS
from balsadb.storage.directory.first_state import has_first_state
from balsadb.storage.directory.service import read_offsets, shard_path
from balsadb.storage.io.files import OsFiles
from balsadb.util.address import parse_address
from balsadb.util.printable import say

ASK_SECONDS: Final = 2.0
NOTICE_SECONDS: Final = 3.0
"""An old node that still runs and reaches home stops serving within this time. The new one starts later."""
TAKE_SECONDS: Final = 5.0
"""A node that waits on the directory takes the first state within this time."""
PAUSE_SECONDS: Final = 0.2


def abandon(
    contact: Contact, name: str, data_dir: str, backup: str | None, confirm: str | None, seconds: float
) -> None:
    """Report what would be given up. With the report's token, do it."""
    os.umask(0o077)
    shards = find_shards(contact, ASK_SECONDS)
    lost = _find_lost(shards, name)
    source = None if backup is None else _verify(backup, shards[0], lost, seconds)
    directory = _find_directory(data_dir, name)
    check_target(OsFiles(), directory, source)
    token = f"{name}-log-{lost.shard.log_start}-of-{shards[0].map.family[:8]}"
    if confirm is None:
        _report(lost, source, token)
        return
    if confirm != token:
        raise UsageError(
            f"--confirm {confirm} is not for this shard as it is now; run without it for a report"
        )
    with stopped_like_ctrl_c(), writing_first_state(OsFiles(), directory, source) as state:
        _find_lost(find_shards(contact, ASK_SECONDS), name)  # copying the backup may have taken long
        parts = {number: find_parts(contact, number, ASK_SECONDS) for number in lost.slots}
        first = _log_at_home(shards[0], lost, source, seconds)
        say(f"The old data of {name} is given up. If this command fails now, run it again without --confirm.")
        time.sleep(NOTICE_SECONDS)
        saved = None if source is None else source.summary.info
        settings = choose_settings(decode_map(first.shards), ClusterSettings(first.settings), saved, parts)
        state.publish(first, settings)
    _await_start(contact, name, directory, seconds)
    say(f"Check its memory limit and policy: balsadb shard limit --database {lost.databases[0]}")


def _find_lost(shards: list[Found], name: str) -> Found:
    """Return a shard, if it can be abandoned."""
    if name == HOME:
        raise UsageError("home can't be abandoned; run balsadb recover, or restore a backup")
    lost = next((one for one in shards if one.shard.name == name and one.databases), None)
    if lost is None:
        raise UsageError(f"there is no shard {name}; balsadb shard list shows them")
    home = shards[0]
    if not home.reports:
        raise BalsaError("no node of home answers; start or recover home first")
    if alive := _alive(lost):
        raise BalsaError(
            f"{alive[0]} still has the data of {name}, which balsadb recover would keep. "
            "To give it up anyway, stop all nodes of the shard that have data"
        )
    for server, reply in ask_all(lost.contact, lost.shard.servers, ASK_FOR_REPORT, ASK_SECONDS).items():
        if isinstance(reply, CommandError | MissingFlags):
            raise BalsaError(f"{server} may still have the data of {name}: {reply}")
    return lost


def _find_directory(data_dir: str, name: str) -> str:
    """Return the directory of the shard's node, given that or the directory of its service."""
    if os.path.isdir(f"{data_dir}/{SHARDS}"):
        return shard_path(data_dir, name)
    path = Path(data_dir).absolute()
    if (
        path.parent.name == SHARDS
        and path.name != name
        and path.name in read_offsets(str(path.parent.parent))
    ):
        raise UsageError(f"{data_dir} belongs to the shard {path.name}; give --data-dir {path.parent.parent}")
    return data_dir


def _alive(found: Found) -> list[str]:
    """Return the addresses of the nodes that have a shard's present log."""
    return [at for at, one in found.reports.items() if one.map.itself.log_start == found.shard.log_start]


def _verify(path: str, home: Found, lost: Found, seconds: float) -> Source:
    """Read a backup, and check that the shard can start from it."""
    summary = verify_backup(path, seconds)
    info = summary.info
    report = next(iter(home.reports.values()))
    if info.cluster_id.hex() not in (report.cluster_id, *report.ancestors):
        raise UsageError(f"{path} is the backup of another cluster")
    is_included = lost.shard.name in [part.name for part in info.shards]
    for part in info.missing:
        if not is_included and set(part.databases) & set(lost.databases):
            raise UsageError(
                f"{path} is a partial backup without the keys of {lost.shard.name}; choose an older one"
            )
    databases = Databases()
    databases.load(info.databases, info.births, info.kinds)
    for number in lost.slots:
        if databases.count_of(number, SEARCH_INDEX):
            raise UsageError(f"{path} has a search index in database {number}, which is spread now")
    return Source(path, summary, seconds)


def _report(lost: Found, source: Source | None, token: str) -> None:
    name = lost.shard.name
    parts = [
        f"slots {slots[0]}-{slots[-1]} of database {number}"
        if (slots := lost.slots.get(number))
        else f"database {number}"
        for number in lost.databases
    ]
    say(f"The shard {name} has {' and '.join(parts)}.")
    say(f"No node with its data answers at {', '.join(lost.shard.servers)}.")
    if source is None:
        say("It would start again empty. All its keys would be lost.")
    else:
        moment = show_time(source.summary.info.log_time_ms)
        say(f"It would start again with its keys as of {moment} UTC. Later writes would be lost.")
    say("If a disk of one of its nodes is left, run balsadb recover on that instead.")
    say(
        "Make sure that its old nodes are stopped for good. If a majority of them runs and can't reach home, "
        "they serve their old data, which is a split brain. To confirm that they are gone, run:"
    )
    say(f"    {shlex.join(['balsadb', *sys.argv[1:], '--confirm', token])}")


def _log_at_home(home: Found, lost: Found, source: Source | None, seconds: float) -> StateMetadata:
    index = 0 if source is None else source.summary.info.index
    words: list[Word] = ["RAFT", "SHARD", "ABANDON", lost.shard.key, lost.shard.log_start, index]
    try:
        return decode_metadata(home.contact.ask(parse_address(next(iter(home.reports))), words, seconds))
    except ClientError as error:
        if str(error) == SYNTAX_ERROR.text.decode():
            raise BalsaError(f"first run: balsadb upgrade finish --without {lost.shard.name}") from None
        raise BalsaError(f"home has not confirmed it ({error}); run again without --confirm") from None


def _await_start(contact: Contact, name: str, directory: str, seconds: float) -> None:
    def serves() -> bool:
        return any(one.shard.name == name and _alive(one) for one in find_shards(contact, ASK_SECONDS))

    if not _wait(lambda: not has_first_state(directory, OsFiles()), TAKE_SECONDS):
        say(f"Start a node of {name} on {directory}, and its other nodes on empty directories.")
    elif _wait(serves, seconds):
        say(f"The shard {name} runs again on {directory}. Its other nodes join when they start without data.")
    else:
        raise BalsaError(f"the node on {directory} has taken the new data, but does not answer; see its log")


def _wait(is_done: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() >= deadline:
            return False
        time.sleep(PAUSE_SECONDS)
    return True
