"""Socket options, mostly for detecting half-open connections in time."""

from __future__ import annotations

import asyncio
import fcntl
import re
import resource
import socket
import struct
from typing import Final, Protocol

from balsadb.util.address import format_address

KEEPALIVE_IDLE_S: Final = 60
"""Idle time after which TCP keepalive starts to probe a connection."""
KEEPALIVE_INTERVAL_S: Final = 15
KEEPALIVE_PROBES: Final = 4
"""A connection is closed after this many unanswered probes."""

HIGH_DESCRIPTOR: Final = 65_536
"""Upper bound of the descriptor number to which `hold_high` duplicates a listening socket. It is higher than
the descriptors in use in most processes, yet keeps the kernel's descriptor table small."""
_SPARE_DESCRIPTORS: Final = 16
_TCP_INFO: Final = struct.Struct("24xI28xI")
"""`tcpi_unacked` and `tcpi_last_ack_recv` of Linux' `struct tcp_info`."""
_STALLED_MS: Final = 500


class Transport(Protocol):
    """The part of an asyncio transport that gives access to socket information."""

    def get_extra_info(self, name: str, /) -> object:
        """Return transport information such as `peername`; None if it is not available."""
        ...


def check_open(transport: asyncio.BaseTransport) -> None:
    """Raise ConnectionResetError if a connection has ended, as it may have during any `await`.

    With uvloop, a write to it would raise RuntimeError, and the use of its socket ValueError.
    """
    if transport.is_closing():
        raise ConnectionResetError("the other end has closed the connection")


def remote(transport: Transport | None) -> str | None:
    """Return the address of the other end, as host:port."""
    if transport is None:
        return None
    return _unix_address(transport) or _address(transport.get_extra_info("peername"))


def local(transport: Transport) -> str | None:
    """Return the local address, as host:port."""
    return _unix_address(transport) or _address(transport.get_extra_info("sockname"))


def _unix_address(transport: Transport) -> str | None:
    """Return `path:0`, as Redis shows both ends of a connection to a Unix socket; None for TCP."""
    path = transport.get_extra_info("sockname")
    # Spaces and line ends would break the fields of CLIENT LIST.
    return re.sub(r"[^!-~]", "?", path) + ":0" if isinstance(path, str) else None


def _address(name: object) -> str | None:
    return format_address(str(name[0]), int(name[1])) if isinstance(name, tuple) and len(name) > 1 else None


class Socket(Protocol):
    """A socket, or the socket wrapper that asyncio or uvloop returns."""

    def setsockopt(self, level: int, option: int, value: int, /) -> None:
        """Set a socket option."""
        ...

    def getsockopt(self, level: int, option: int, size: int, /) -> bytes:
        """Return a socket option's value, as at most `size` bytes."""
        ...


def keep_alive(
    connection: Socket, idle_s: int = KEEPALIVE_IDLE_S, interval_s: int = KEEPALIVE_INTERVAL_S
) -> None:
    """Enable TCP keepalive to detect a dead peer. Accepted connections inherit it from their listener."""
    # On Linux, TCP_USER_TIMEOUT overrides the keepalive probe count, even for idle connections. So it must
    # cover all probes, or a single lost probe would close the connection.
    give_up_after(connection, 1000 * (idle_s + KEEPALIVE_PROBES * interval_s))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", idle_s),
        ("TCP_KEEPALIVE", idle_s),  # its name on macOS
        ("TCP_KEEPINTVL", interval_s),
        ("TCP_KEEPCNT", KEEPALIVE_PROBES),
    ):
        if hasattr(socket, name):  # a platform without this TCP option keeps its default
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def give_up_after(connection: Socket, milliseconds: int) -> None:
    """Have the kernel close the connection if sent data stays unacknowledged this long (Linux only).

    By default the kernel retransmits with exponential backoff, up to two minutes apart, and gives up after 15
    minutes. So after an outage a connection stays stalled for about as long as the outage lasted. For
    connections that may be idle, use `keep_alive` instead.
    """
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)


def is_stalled(connection: Socket) -> bool:
    """Tell whether sent data is unacknowledged, and no acknowledgement has come lately (Linux only)."""
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        unacknowledged, silent_ms = _TCP_INFO.unpack(info)
    except AttributeError, OSError, struct.error:
        return False
    return bool(unacknowledged and silent_ms >= _STALLED_MS)


def keep_unsent(connection: Socket, size: int) -> None:
    """Limit the unsent bytes that the kernel buffers, where the system supports it.

    By default the kernel buffers megabytes for each client that does not read. Bytes that are sent but not
    yet acknowledged don't count against the limit.
    """
    if hasattr(socket, "TCP_NOTSENT_LOWAT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, size)


def hold_high(listening: int) -> int | None:
    """Duplicate a listening socket's descriptor to a number above those of its clients; None on failure.

    Linux closes the descriptors of a killed process from the highest down, so this makes the port close
    before the client connections. A client that reconnects at once is then refused and tries another node,
    instead of being accepted by the dying process.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = HIGH_DESCRIPTOR if soft == resource.RLIM_INFINITY else min(soft, HIGH_DESCRIPTOR)
    try:
        return fcntl.fcntl(listening, fcntl.F_DUPFD_CLOEXEC, max(0, highest - _SPARE_DESCRIPTORS))
    except OSError:
        return None
