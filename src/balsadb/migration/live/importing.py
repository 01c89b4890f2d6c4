"""`balsadb import URL`: copies a running source while its clients keep writing.

Keys that still differ are copied again, or reported at the end. With `--follow`, changes are copied
continuously, so that only the last few changes remain to be copied when the clients move to BalsaDB.
"""

from __future__ import annotations

import signal
import sys
import time
from contextlib import closing
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from balsadb.migration.live.importer import Importer
from balsadb.migration.live.sentinels import WARNING, Sentinels
from balsadb.migration.live.source import Source
from balsadb.migration.progress import show_progress
from balsadb.migration.selection import Selection
from balsadb.migration.target import Target
from balsadb.util.printable import say

if TYPE_CHECKING:
    from rich.progress import Progress

ROUNDS_MAX: Final = 20
"""Maximum number of rounds of copying the keys that clients have changed, after a scan of all keys."""
COMPARISONS_MAX: Final = 3
"""Maximum number of full comparisons when changes can't be tracked."""
CAUGHT_UP_KEYS: Final = 1_000
"""The import counts as caught up with client writes once a round copies fewer changed keys than this."""
PAUSE_SECONDS: Final = 0.5


def import_(source: Source, target: Target, selection: Selection, resume: bool, follows: bool) -> bool:
    """Copy `source` into `target`, and return whether they are equal afterwards. Closes both clients."""
    with closing(Importer(source, target, selection)) as importer:
        importer.check(resume)
        sentinels = Sentinels(source.servers[0])
        if sentinels.are_present:
            say(WARNING, error=True)
        try:
            differed = _copy(importer, resume, follows)
            lost = _restore(importer)
            differed += _finish(importer)
            selection.report(source.databases())
            return _is_still_master(source, sentinels) and _report_result(importer, differed, lost)
        except BaseException:
            importer.failures.report()
            say("The import is incomplete. The same command with --continue goes on.", error=True)
            raise


def _copy(importer: Importer, resume: bool, follows: bool) -> int:
    """Copy and compare all keys; return how many still differed in the last comparison."""
    if reason := importer.follow():
        say(f"What clients change meanwhile can't be followed ({reason}), so stop them first.")
    with show_progress() as progress:
        importer.copy(progress, is_new=not resume)
        differed = _compare(importer, progress)
        if follows:
            _follow(importer)
            if importer.may_lack_keys():
                differed = _compare(importer, progress)
        importer.copy_functions()
        return differed


def _catch_up(importer: Importer) -> None:
    for _ in range(ROUNDS_MAX):
        if importer.catch_up() < CAUGHT_UP_KEYS:
            return


def _follow(importer: Importer) -> None:
    """Copy changed keys until Ctrl-C. The batch in progress is finished first, so that no change is lost."""
    stopping = False

    def stop(*_: object) -> None:
        nonlocal stopping
        stopping = True
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a second Ctrl-C interrupts at once

    before = signal.signal(signal.SIGINT, stop)
    try:
        say("In step with the source. Stop the programs that write to it, then press Ctrl-C here.")
        sys.stdout.flush()
        while not stopping:
            importer.source.verify()
            importer.catch_up()
            time.sleep(PAUSE_SECONDS)
    finally:
        signal.signal(signal.SIGINT, before)
    say("")


def _compare(importer: Importer, progress: Progress) -> int:
    """Compare all keys, repeatedly while changes may have been missed; return how many still differ."""
    for server in importer.source.servers:
        server.wait_for_master()
    differed = 0
    for _ in range(COMPARISONS_MAX):
        rescans = importer.may_lack_keys()
        importer.forget_gap()
        differed = importer.copy(progress) if rescans else 0
        differed += importer.compare(progress)
        _catch_up(importer)
        if not rescans and importer.shortfall(attrgetter("keys")):
            importer.copy(progress)
        if not importer.has_gap() and (not importer.has_untracked_changes or (rescans and not differed)):
            return 0
    return differed


def _restore(importer: Importer) -> int:
    """Look up every key of the source here, and copy lost ones; return how many the last attempt found."""
    _catch_up(importer)  # first, since its writes may evict keys
    lost = 0
    for _ in range(COMPARISONS_MAX):
        lost = 0 if importer.failures.more else importer.restore()  # a retry would count those twice
        if not lost:
            break
    return lost


def _finish(importer: Importer) -> int:
    """Copy the source's last changes; return how many keys its clients are still changing."""
    changed = 0
    for _ in range(ROUNDS_MAX):
        changed = importer.catch_up() + importer.catch_up_groups()
        if not changed:
            break
        time.sleep(PAUSE_SECONDS)
    return changed


def _is_still_master(source: Source, sentinels: Sentinels) -> bool:
    """Return False, and print why, if Sentinel may have replaced the source."""
    if reason := sentinels.suspect_failover():
        say(
            f"The source at {source.name} {reason}, so Sentinel may have promoted one, whose writes are not "
            "here. Ask Sentinel for the master, and import from that with --continue.",
            error=True,
        )
    return not reason


def _report_result(importer: Importer, differed: int, lost: int) -> bool:
    """Print the result; return whether the import is complete."""
    for number in importer.databases_only_here():
        say(f"Database {number} has keys here and none in the source; it is left as it is.")
    keys = sum(counts.keys for counts in importer.databases().values())
    missing = importer.shortfall(attrgetter("persistent"))
    has_gap = importer.has_gap()
    importer.source.verify()
    if importer.failures:
        importer.failures.report()
        return False
    if differed:
        problem = f"Clients still change keys in the source: {differed:,} just now. Stop them."
    elif lost:
        problem = (
            f"Keys disappear here after they are copied: {lost:,} just now. "
            "Raise maxmemory if they are evicted, or stop the clients that delete them."
        )
    elif missing:
        problem = f"The source counts {keys:,} keys, and at least {missing:,} of them are not here."
    elif has_gap:
        problem = f"{keys:,} keys are here, but the last changes may be missing."
    else:
        say(f"All {keys:,} keys are the same in {importer.source.name} and here.")
        return True
    say(f"{problem} The same command with --continue compares all keys again.")
    return False
