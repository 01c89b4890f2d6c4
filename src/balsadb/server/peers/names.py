"""Name resolution for peer connections: a host name is resolved again for every attempt.

A restarted machine may have a new IP address, and so may all machines of a cluster at once. Members are
therefore known by name, and results are never cached.

The system resolver blocks, for up to half a minute if no name server answers. Each lookup gets its own
thread, so that it stalls neither the event loop nor the worker threads that read the disk. Concurrent lookups
of one name share a thread.

A stale DNS record is harmless, because the peer handshake names the node that the caller expects.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.util.address import is_ip_address, parse_address

LOOKUP_SECONDS_MAX = 2.0
"""How long a connection attempt waits for a DNS lookup. After a timeout the lookup continues, and the next
attempt waits for the same lookup."""
ADDRESSES_MAX = 8
"""Limit on the IP addresses of one host name that a connection attempt tries."""
ADDRESS_SECONDS_MIN = 0.5
"""Minimum connect timeout per IP address, when an attempt's timeout is divided among several addresses."""

START_SECONDS_MAX = 60.0
"""How long startup waits for a configured name to resolve; DNS records of new pods may appear late."""
START_PAUSE_SECONDS = 0.5


_under_way: dict[str, Future[list[str]]] = {}
_lock = threading.Lock()


async def connect[Connected](
    host: str, port: int, seconds: float, attempt: Callable[[str, int], Awaitable[Connected]]
) -> Connected:
    """Try `attempt` on each address of `host`, and return the first successful result.

    The timeout `seconds` is divided among the addresses, so that an unresponsive address does not keep the
    others from being tried. Raises `socket.gaierror` if the name does not resolve, and otherwise the OSError
    of the last address.
    """
    addresses = await find(host)
    share = max(seconds / len(addresses), ADDRESS_SECONDS_MIN)
    failure: OSError = TimeoutError()
    for address in addresses:
        try:
            async with asyncio.timeout(share):
                return await attempt(address, port)
        except OSError as error:  # includes TimeoutError
            failure = error
    raise failure


async def wait_for(flag: str, address: str) -> list[str]:
    """Wait until a configured host name resolves, and return its addresses.

    Raises UsageError if the name does not resolve within `START_SECONDS_MAX`.
    """
    host, _ = parse_address(address)
    deadline = asyncio.get_running_loop().time() + START_SECONDS_MAX
    said = False
    while True:
        try:
            return await find(host)
        except OSError as error:
            if asyncio.get_running_loop().time() >= deadline:
                raise UsageError(f"{flag} {address}: {error.strerror or error}") from None
        if not said:
            event_log.say("name-unknown", "warning", message=f"{flag} {address}: waiting for its address")
            said = True
        await asyncio.sleep(START_PAUSE_SECONDS)


async def find(host: str) -> list[str]:
    """Resolve a host name to its IP addresses. Raises `socket.gaierror` on failure or timeout."""
    if is_ip_address(host):
        return [host]
    try:
        async with asyncio.timeout(LOOKUP_SECONDS_MAX):
            # Several connection attempts may wait for this lookup. One attempt's timeout does not cancel the
            # lookup for the others, because a `concurrent.futures.Future` that is marked as running can't be
            # cancelled.
            return await asyncio.wrap_future(_look_up(host))
    except TimeoutError:
        raise socket.gaierror(socket.EAI_AGAIN, "no name server answers in time") from None


def _look_up(host: str) -> Future[list[str]]:
    """Start a lookup, or join the one in progress."""
    with _lock:
        lookup = _under_way.get(host)
        if lookup is None:
            lookup = _under_way[host] = Future()
            lookup.set_running_or_notify_cancel()
            # Use a daemon thread instead of the loop's executor, so that process exit does not wait for DNS.
            threading.Thread(target=_ask, args=(host, lookup), name=f"look-up-{host}", daemon=True).start()
    return lookup


def _ask(host: str, lookup: Future[list[str]]) -> None:
    failure: OSError | None
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        addresses = list(dict.fromkeys(str(where[0]) for _, _, _, _, where in found))[:ADDRESSES_MAX]
        failure = None if addresses else socket.gaierror(socket.EAI_NONAME, "the name has no address")
    except OSError as error:
        failure = error
    except Exception as error:  # an invalid name, such as a label of more than 63 characters
        failure = socket.gaierror(socket.EAI_NONAME, str(error))
    # Remove the finished lookup first, so that later callers start a new one and get no stale result.
    with _lock:
        del _under_way[host]
    if failure is None:
        lookup.set_result(addresses)
    else:
        lookup.set_exception(failure)
