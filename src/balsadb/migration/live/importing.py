"""`balsadb import URL`: copies a running source while its clients keep writing.

With `--follow`, changes are copied continuously, so that only the last few remain to be copied when the
clients move to BalsaDB. Whether the import is complete is decided afterwards (`verdict`).
"""

from __future__ import annotations

import signal
import sys
import time
from contextlib import closing
from typing import TYPE_CHECKING, Final

from balsadb.migration.live.importer import Importer
from balsadb.migration.live.source import Source
from balsadb.migration.live.verdict import find_problem
from balsadb.migration.progress import show_progress
from balsadb.migration.selection import Selection
from balsadb.migration.target import REPLACED, Target
from balsadb.util.printable import say

if TYPE_CHECKING:
    from rich.progress import Progress

PAUSE_SECONDS: Final = 0.5
_IN_STEP: Final = "In step with the source. Stop the programs that write to it, then press Ctrl-C here."


def import_(source: Source, target: Target, selection: Selection, resume: bool, follows: bool) -> bool:
    """Copy `source` into `target`, and return whether they are equal afterwards. Closes both clients."""
    with closing(Importer(source, target, selection)) as importer:
        importer.check(resume)
        try:
            if reason := importer.follow():
                say(f"What clients change meanwhile can't be followed ({reason}), so stop them first.")
            with show_progress() as progress:
                if not resume:
                    importer.copy(progress)
                if follows:
                    _follow(importer, progress)
                problem = find_problem(importer, progress)
            source.check_master()
            source.verify()
            selection.report(source.databases())
            return _report_result(importer, problem)
        except BaseException:
            importer.failures.report()
            say("The import is incomplete. The same command with --continue goes on.", error=True)
            raise


def _follow(importer: Importer, progress: Progress) -> None:
    """Copy changed keys until Ctrl-C. The step in progress is finished first."""
    stopping = False

    def stop(*_: object) -> None:
        nonlocal stopping
        stopping = True
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a second Ctrl-C interrupts at once

    replacements = _get_in_step(importer, progress)
    before = signal.signal(signal.SIGINT, stop)
    try:
        _announce(_IN_STEP)
        while not stopping:
            importer.source.verify()
            if (has_gap := importer.take_gap()) or importer.target.replacements > replacements:
                reason = "The source has not reported all its changes" if has_gap else REPLACED
                _announce(f"{reason}, so all keys are compared again.")
                replacements = _get_in_step(importer, progress)
                if not stopping:
                    _announce(_IN_STEP)
            importer.catch_up()
            time.sleep(PAUSE_SECONDS)
    finally:
        signal.signal(signal.SIGINT, before)
    _announce("\nComparing all keys.")


def _get_in_step(importer: Importer, progress: Progress) -> int:
    """Compare all keys; return the target's `replacements` from before that."""
    replacements = importer.target.ask_for_replacements()
    importer.take_gap()
    importer.compare(progress)
    importer.catch_up()
    return replacements


def _announce(text: str) -> None:
    say(text)
    sys.stdout.flush()


def _report_result(importer: Importer, problem: str) -> bool:
    """Print the result; return whether the import is complete."""
    if importer.failures:
        importer.failures.report()
    elif problem:
        say(f"{problem} The same command with --continue compares all keys again.")
    else:
        keys = sum(counts.keys for counts in importer.databases().values())
        say(f"All {keys:,} keys are the same in {importer.source.name} and here.")
    return not (importer.failures or problem)
