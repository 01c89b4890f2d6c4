"""Turns the data directories that `balsadb restore` was given into a backup file."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from balsadb.cli.backup.taking import NewFile
from balsadb.cli.output import say_columns
from balsadb.errors import UsageError
from balsadb.storage.backup.file import write_backup
from balsadb.storage.backup.moment import write_moment
from balsadb.storage.backup.of_directories import Joined, join_directories
from balsadb.storage.io.workspace import workspace
from balsadb.util.printable import say


@contextmanager
def moment_of(directory: str, moment: range | None, one_shard: bool) -> Iterator[str]:
    """Yield the path of a temporary backup of a stopped node's data as of `moment` (None: the latest)."""
    with workspace(tempfile.gettempdir(), "restore") as work:
        with tempfile.TemporaryDirectory(dir=work) as state:
            left_out = write_moment(directory, moment, f"{work}/backup", state, one_shard)
        if left_out:
            say(
                f"The last {left_out:,} of the log's entries with commands are left out: this node does not "
                "know that they are committed, though their writes may have been acknowledged. "
                "Another node's directory may know it, and balsadb recover keeps them.",
                error=True,
            )
        yield f"{work}/backup"


@contextmanager
def all_of(
    directories: Sequence[str], without: Collection[str], force: bool, save: str | None
) -> Iterator[str]:
    """Yield the path of a backup of all that stopped nodes have. It is `save`, which a failure removes."""
    target = None if save is None else NewFile(save)
    with workspace(tempfile.gettempdir() if target is None else target.beside, "restore") as work:
        with (
            tempfile.TemporaryDirectory(dir=work) as states,
            join_directories(directories, without, states, partial(say, error=True)) as joined,
        ):
            _report(joined, force)
            assert joined.state.metadata is not None
            write_backup(f"{work}/backup", joined.state, joined.state.metadata.log_time_ms)
        if target is not None:
            target.name(f"{work}/backup")
        try:
            yield save or f"{work}/backup"
        except BaseException:
            if save is not None:
                os.unlink(save)
            raise


def _report(joined: Joined, force: bool) -> None:
    """Show the chosen logs. Raises UsageError if they may lack a write, and the operator has not agreed."""
    rows = [("shard", "voters read", "last entry", "taken from")]
    for choice in joined.choices:
        judgement = choice.judgement
        assert judgement.chosen is not None
        voters = len({*judgement.configuration.voters, *judgement.configuration.outgoing})
        read = f"{voters - len(judgement.missing)} of {voters}"
        rows.append((choice.name, read, str(judgement.chosen.last_index), choice.report.directory))
    say_columns(rows)
    for doubt in joined.doubts:
        say(f"ACKNOWLEDGED WRITES MAY BE LOST: {doubt}.", error=True)
    if not joined.doubts:
        say("These logs have every write that their shards acknowledged, unless their nodes have run since.")
    elif not force:
        raise UsageError(
            "nothing was restored. Add the directories of other machines, or copies made after their nodes "
            "stopped. If they are lost forever, --force restores what is here"
        )
