"""Fail-stop: how a node exits when it must not continue."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final, NoReturn

from balsadb.server.telemetry.event_log import event_log

EXIT_FAULT: Final = 3
"""Exit status of a node that stopped, or did not start, because it could not trust itself or its disk. An
automatic restart does not help: a supervisor should leave it to people."""


leave: Callable[[int], NoReturn] = os._exit
"""Exits the process. The simulator, which runs many nodes in one process, replaces it to stop just one."""


def stop_process(sentence: str) -> NoReturn:
    """Log the reason and exit at once, without cleanup and without acknowledging or flushing (rule W4)."""
    try:
        event_log.say("stopped", "error", status=EXIT_FAULT, message=sentence)
    finally:
        leave(EXIT_FAULT)
