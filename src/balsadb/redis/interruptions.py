"""Tells a socket's own errors from those that a signal handler raises during a call of the socket."""

from __future__ import annotations

from traceback import walk_tb
from types import FrameType


def pass_on_interruption(error: OSError) -> None:
    """Raise a signal handler's `TimeoutError` again.

    It is the program's, and unlike the socket's timeout it does not mean that no byte was sent or received.
    """
    if isinstance(error, TimeoutError):
        for frame, _ in walk_tb(error.__traceback__):
            if _is_handler(frame):
                raise error


def _is_handler(frame: FrameType) -> bool:
    """Python passes a handler the frame that it interrupts, as a named argument or in `*args`."""
    for value in frame.f_locals.values():
        for one in value if type(value) is tuple else (value,):
            if one is not None and one is frame.f_back:
                return True
    return False
