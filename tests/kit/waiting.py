"""Waiting for a condition."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator


class TimedOut(AssertionError):
    """Not a `TimeoutError`, which code that expects an `OSError` would swallow."""


def wait_until[T](
    condition: Callable[[], T | None],
    seconds: float = 60,
    what: str = "a condition",
    *,
    every: float = 0.02,
    despite: type[Exception] | tuple[type[Exception], ...] = (),
) -> T:
    """Return the condition's first true result, or raise `TimedOut`. Errors in `despite` count as false."""
    error = None
    for _ in _attempts(seconds, every):
        try:
            if found := condition():
                return found
        except despite as raised:
            error = raised
    raise TimedOut(f"timed out after {seconds:g} s waiting for: {what}") from error


def comes_true(condition: Callable[[], object], seconds: float, *, every: float = 0.02) -> bool:
    """Like `wait_until`, for a caller that goes on after a timeout."""
    return any(condition() for _ in _attempts(seconds, every))


async def until(condition: Callable[[], object], seconds: float | None = None) -> None:
    """Wait on an event loop. Without `seconds`, only the caller's timeout applies."""
    async with asyncio.timeout(seconds):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.001)


def _attempts(seconds: float, every: float) -> Iterator[None]:
    deadline = time.monotonic() + seconds
    yield
    while time.monotonic() < deadline:
        time.sleep(every)
        yield
