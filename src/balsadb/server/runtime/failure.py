"""How a node stops when it must not go on."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final, NoReturn

from balsadb.server.telemetry.event_log import event_log

EXIT_FAULT: Final = 3
"""Exit status of a node that stopped, or did not start, because it could not trust itself or its disk. An
automatic restart does not help: a supervisor should leave it to people."""


leave: Callable[[int], NoReturn] = os._exit
"""Ends the process. The simulator, which runs many in one, ends only the one that is meant."""


def stop_process(sentence: str) -> NoReturn:
    """Say why and leave at once: no clean-up runs, nothing more is acknowledged or flushed (rule W4)."""
    try:
        event_log.say("stopped", "error", status=EXIT_FAULT, message=sentence)
    finally:
        leave(EXIT_FAULT)
