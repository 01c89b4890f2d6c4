"""Reserves the ports that a starting server has chosen but does not listen on yet.

Servers that start together see the same free ports. A claim is a UDP socket bound to the number of the TCP
port: it is exclusive, the kernel releases it however the process exits, and it does not block the TCP port.
"""

from __future__ import annotations

import atexit
import contextlib
import socket
from collections.abc import Iterable

from balsadb.testing import is_free


def claim(host: str, ports: Iterable[int]) -> bool:
    """Claim all of the ports until this process exits, or none if one is in use or already claimed."""
    with contextlib.ExitStack() as claims:
        for port in ports:
            marker = claims.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            try:
                marker.bind((host, port))
            except OSError, OverflowError:
                return False
            if not is_free(host, port):
                return False
        atexit.register(claims.pop_all().close)
    return True
