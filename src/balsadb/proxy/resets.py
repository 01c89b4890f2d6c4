"""Finds out whether a client has closed its socket without reading a reply."""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket


def has_unread_end(transport: asyncio.BaseTransport) -> bool:
    """Tell whether the end of the input or a reset has arrived. Only Linux sees it behind unread data."""
    descriptor = transport.get_extra_info("socket").fileno()
    if hasattr(select, "POLLRDHUP"):
        poll = select.poll()
        poll.register(descriptor, select.POLLRDHUP)
        return bool(poll.poll(0))
    connection = socket.socket(fileno=descriptor)
    try:
        return not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    finally:
        connection.detach()


class ResetWatch:
    """Watches a connection after the end of its input.

    The client's kernel resets the connection if the socket is closed with unread data, or if data arrives
    later. The reset can follow the end of the input, since redis-py shuts a socket down before it closes it.
    """

    def __init__(self, transport: asyncio.BaseTransport) -> None:
        self._transport: asyncio.BaseTransport | None = transport
        self._is_reset = False

    def is_reset(self) -> bool:
        """Tell whether the connection has been reset so far."""
        if not (self._is_reset or self._transport is None or self._transport.is_closing()):
            with contextlib.suppress(OSError):
                connection = self._transport.get_extra_info("socket")
                self._is_reset = connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) != 0
        return self._is_reset

    def close(self) -> None:
        """Check for the last time, and close the connection."""
        self.is_reset()
        if self._transport is not None:
            self._transport.close()

    def note_lost(self, error: Exception | None) -> None:
        """Record how the connection has ended."""
        self._is_reset = self._is_reset or isinstance(error, ConnectionError)
        self._transport = None
