"""Commands that raise an exception (rule S9).

A handler that raises may have made some of its changes, so the state machine is unusable until it is rolled
back. The cluster then decides whether to skip the command (`replica.recovery.appliers`).
"""

from __future__ import annotations

from typing import Final

EXPIRY: Final = 2**32 + 1
"""Used in place of a command's position in a fault or verdict about a log entry's active expiry."""
ALL_COMMANDS: Final = 2**32 + 2
"""Used in place of a command's position in a fault or verdict about a whole log entry."""
EXPIRY_PAUSE_MS: Final = 60_000
"""How long active expiry pauses after a verdict has skipped it, since it would raise the same exception in
the next log entry."""
FRAMES_MAX: Final = 24
"""Number of innermost frames kept of a traceback."""


class Fault:
    """Where an exception came from. The error message is left out, because it may hold keys and values."""

    __slots__ = ("command", "error", "index", "position", "traceback")

    def __init__(self, index: int, position: int, command: str, error: BaseException | None) -> None:
        self.index = index
        """Log index of the entry; 0 for a read."""
        self.position = position
        """Position of the command or transaction in its entry, or `EXPIRY` or `ALL_COMMANDS`."""
        self.command = command
        """The command's name."""
        self.error = "" if error is None else type(error).__name__
        """The name of the exception's class; empty if there was no exception (`is_forced`)."""
        self.traceback = "" if error is None else _traceback(error)

    def __repr__(self) -> str:
        return f"Fault({self.index}, {self.position}, {self.command!r}, {self.error!r})"

    @property
    def is_forced(self) -> bool:
        """Tell whether an operator said to skip the entry, rather than a command raising an exception."""
        return not self.error


class EntryFailed(Exception):
    """Applying an entry raised an exception. The state machine must be rolled back before it is used
    again."""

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
