"""Fail-stop: how a node exits when it must not continue."""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable
from typing import Final, NoReturn

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError

EXIT_FAULT: Final = 3
"""Exit status of a node that stopped, or refused to start, because of a disk error, corrupt data or a broken
invariant. An automatic restart does not help; an operator has to step in."""


leave: Callable[[int], NoReturn] = os._exit
"""Exits the process. The simulator runs many nodes in one process, and replaces this to stop only one
node."""


def stop_process(sentence: str) -> NoReturn:
    """Log the reason and exit at once, without cleanup and without acknowledging or flushing (rule W4)."""
    try:
        event_log.say("stopped", "error", status=EXIT_FAULT, message=sentence)
    finally:
        leave(EXIT_FAULT)


def stop_for(error: Exception) -> NoReturn:
    """Stop the process with the error's message, or with a traceback if the error is unexpected."""
    foreseen = isinstance(error, BalsaError)
    stop_process(str(error) if foreseen else "".join(traceback.format_exception(error)).rstrip())
