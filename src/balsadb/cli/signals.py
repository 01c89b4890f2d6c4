"""SIGTERM and SIGHUP end a command as Ctrl-C does, so that it cleans up after itself."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final

SIGNALLED: Final = 128
"""Base of the exit status after a signal, as in shells: 143 after SIGTERM, 129 after SIGHUP."""


@contextmanager
def stopped_like_ctrl_c() -> Iterator[None]:
    """Make SIGTERM and SIGHUP call the current SIGINT handler, and exit with 128 plus the signal number.

    Under `asyncio.run` that handler cancels the main task. Only the first signal counts: `timeout` and
    systemd send two, and the second must not interrupt the cleanup. A signal that is already ignored, as
    under `nohup`, stays ignored.
    """
    received: list[int] = []

    def stop(number: int, frame: FrameType | None) -> None:
        if received:
            return
        received.append(number)
        interrupt = signal.getsignal(signal.SIGINT)
        if not callable(interrupt):  # SIGINT has no handler, as in a shell's background job
            raise KeyboardInterrupt
        interrupt(signal.SIGINT, frame)

    numbers = (signal.SIGTERM, signal.SIGHUP) if threading.current_thread() is threading.main_thread() else ()
    before = {n: signal.signal(n, stop) for n in numbers if signal.getsignal(n) != signal.SIG_IGN}
    try:
        yield
    except KeyboardInterrupt:
        if received:
            raise SystemExit(SIGNALLED + received[0]) from None
        raise
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
