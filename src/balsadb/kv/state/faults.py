"""Commands that raise an exception (rule S9).

A handler that raises may have made some of its changes, so the state machine is of no use until it is rolled
back. Whether the command is then skipped is for the cluster to decide (`replica.appliers`).
"""

from __future__ import annotations

from typing import Final

EXPIRY: Final = 2**32 + 1
"""In the place of a command's position: the removal of what is due, with which each entry begins."""
ALL_COMMANDS: Final = 2**32 + 2
"""In the place of a command's position: every command of the entry."""
EXPIRY_PAUSE_MS: Final = 60_000
"""After a verdict about it nothing is removed for so long, since the next entry would raise as well."""
FRAMES_MAX: Final = 24
"""Frames that are kept of a traceback: the innermost ones."""


class Fault:
    """Where an exception came from. Its message is left out, because that may hold keys and values."""

    __slots__ = ("command", "error", "index", "position", "traceback")

    def __init__(self, index: int, position: int, command: str, error: BaseException | None) -> None:
        self.index = index
        """Of the log entry; 0 for a read, which has none."""
        self.position = position
        """Of the command or transaction in its entry, or `EXPIRY` or `ALL_COMMANDS`."""
        self.command = command
        """Its name."""
        self.error = "" if error is None else type(error).__name__
        """The class of the exception; empty when `is_forced`."""
        self.traceback = "" if error is None else _traceback(error)

    @property
    def is_forced(self) -> bool:
        """Tell whether nothing has raised, but an operator has forbidden the entry to run."""
        return not self.error


class EntryFailed(Exception):
    """An entry has raised. The state machine must be rolled back before it is used again."""

    def __init__(self, fault: Fault) -> None:
        super().__init__(f"{fault.command} in log entry {fault.index} raised {fault.error}")
        self.fault = fault


def _traceback(error: BaseException) -> str:
    frames: list[str] = []
    trace = error.__traceback__
    while trace is not None:
        code = trace.tb_frame.f_code
        frames.append(f'  File "{code.co_filename}", line {trace.tb_lineno}, in {code.co_name}')
        trace = trace.tb_next
    if len(frames) > FRAMES_MAX:
        frames[:-FRAMES_MAX] = [f"  [{len(frames) - FRAMES_MAX} outer frames left out]"]
    return "\n".join(["Traceback (most recent call last):", *frames, type(error).__name__])
