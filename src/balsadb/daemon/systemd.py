"""Reports a process's state to systemd, by the protocol of sd_notify(3)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import socket
from collections.abc import Callable
from typing import Final

SOCKET_VARIABLE: Final = "NOTIFY_SOCKET"
START_SECONDS_MAX: Final = 5.0
"""How long after its ports have opened, or it has begun to look for its cluster, a node counts as started
even if it can't serve. It may need nodes that are started only after `systemctl start` has returned."""
START_LOOK_SECONDS: Final = 0.05
LOOK_SECONDS: Final = 1.0
READY: Final = "ready"
"""The status of a node that serves."""

_pipes: list[int] = []


def redirect(pipe: int) -> None:
    """Send this process's messages to the service that runs it, which reports for all its nodes."""
    os.environ.pop(SOCKET_VARIABLE, None)
    os.set_blocking(pipe, False)
    _pipes.append(pipe)


def notify(message: str) -> None:
    """Send lines such as `READY=1`. Without systemd, or if it does not take them, nothing happens."""
    for pipe in _pipes:
        with contextlib.suppress(OSError):
            os.write(pipe, message.encode(errors="replace")[: select.PIPE_BUF - 1] + b"\n")
    if path := os.environ.get(SOCKET_VARIABLE):
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.setblocking(False)
            channel.sendto(message.encode(), "\0" + path[1:] if path.startswith("@") else path)


async def report(unready: Callable[[], str | None]) -> None:
    """Report a node's start, and keep the status line of its unit up to date, until cancelled."""
    if not _pipes and not os.environ.get(SOCKET_VARIABLE):
        return
    loop = asyncio.get_running_loop()
    deadline = loop.time() + START_SECONDS_MAX
    while unready() is not None and loop.time() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(START_LOOK_SECONDS)
    while True:
        # Repeated, since systemd drops messages when its queue is full.
        status = " ".join((unready() or READY).split())  # each line would be an assignment
        notify(f"READY=1\nSTATUS={status}")
        await asyncio.sleep(LOOK_SECONDS)
