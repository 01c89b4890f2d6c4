"""Ports that a starting server has chosen for itself and does not listen on yet.

Servers that start together see the same free ports. A claim is a UDP socket with the number of the TCP port:
the kernel gives it to one process alone and takes it back however that ends, and it is in no server's way.
"""

from __future__ import annotations

import atexit
import contextlib
import socket
from collections.abc import Iterable

from balsadb.testing import is_free


def claim(host: str, ports: Iterable[int]) -> bool:
    """Take all of these ports until this process ends, or none: when one is in use or claimed already."""
    with contextlib.ExitStack() as claims:
        for port in ports:
            marker = claims.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            try:
                marker.bind((host, port))
            except (OSError, OverflowError):
                return False
            if not is_free(host, port):
                return False
        atexit.register(claims.pop_all().close)
    return True
