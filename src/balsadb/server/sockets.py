"""Socket options, mostly for detecting half-open connections in time."""

from __future__ import annotations

import fcntl
import resource
import socket
from typing import Final, Protocol

from balsadb.util.address import format_address

KEEPALIVE_IDLE_S: Final = 60
"""A silent connection is probed after this."""
KEEPALIVE_INTERVAL_S: Final = 15
KEEPALIVE_PROBES: Final = 4
"""A connection is closed after this many unanswered probes."""

HIGH_DESCRIPTOR: Final = 65_536
"""Higher than the descriptors of most processes, yet low enough that the descriptor table stays small."""
_SPARE_DESCRIPTORS: Final = 16


class Transport(Protocol):
    """The part of an asyncio transport that gives access to socket information."""

    def get_extra_info(self, name: str, /) -> object:
        """Return a fact about the connection, or None."""
        ...


def remote(transport: Transport | None) -> str | None:
    """Return the address of the other end, as host:port."""
    return None if transport is None else _address(transport.get_extra_info("peername"))


def local(transport: Transport) -> str | None:
    """Return the local address, as host:port."""
    return _address(transport.get_extra_info("sockname"))


def _address(name: object) -> str | None:
    return format_address(str(name[0]), int(name[1])) if isinstance(name, tuple) and len(name) > 1 else None


class Socket(Protocol):
    """A socket, or what the event loops give out for one."""

    def setsockopt(self, level: int, option: int, value: int, /) -> None:
        """Set an option."""
        ...

    def getsockopt(self, level: int, option: int, size: int, /) -> bytes:
        """Return an option of up to `size` bytes."""
        ...


def keep_alive(
    connection: Socket, idle_s: int = KEEPALIVE_IDLE_S, interval_s: int = KEEPALIVE_INTERVAL_S
) -> None:
    """Let the kernel notice that the other end vanished. Accepted connections inherit this."""
    # On Linux this timeout overrides the probe count, even for idle connections: a shorter one would close
    # them after the first lost probe.
    give_up_after(connection, 1000 * (idle_s + KEEPALIVE_PROBES * interval_s))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", idle_s),
        ("TCP_KEEPINTVL", interval_s),
        ("TCP_KEEPCNT", KEEPALIVE_PROBES),
    ):
        if hasattr(socket, name):  # otherwise the system defaults apply
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def give_up_after(connection: Socket, milliseconds: int) -> None:
    """Close the connection when what was sent is not acknowledged in this time, where the system can do that.

    By default the kernel retransmits with exponential backoff, up to two minutes apart, and gives up after 15
    minutes. So after an outage a connection stays stalled for about as long as the outage lasted. For
    connections that may be idle, use `keep_alive` instead.
    """
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)


def keep_unsent(connection: Socket, size: int) -> None:
    """Limit the unsent bytes that the kernel buffers, where the system supports it.

    By default it buffers megabytes for each client that does not read. Bytes in flight don't count.
    """
    if hasattr(socket, "TCP_NOTSENT_LOWAT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, size)


def hold_high(listening: int) -> int | None:
    """Return a second descriptor of a listening socket, higher than those of its clients, or None.

    Linux closes what a killed process had open from the highest descriptor down. So clients whose connections
    end find the port closed and go to another server, instead of being accepted by the dying one.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = HIGH_DESCRIPTOR if soft == resource.RLIM_INFINITY else min(soft, HIGH_DESCRIPTOR)
    try:
        return fcntl.fcntl(listening, fcntl.F_DUPFD_CLOEXEC, max(0, highest - _SPARE_DESCRIPTORS))
    except OSError:
        return None
