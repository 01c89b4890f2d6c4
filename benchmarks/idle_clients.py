"""Idle connections to a server, held by a separate process, for `sizing.py`."""

from __future__ import annotations

import contextlib
import resource
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator

from harness import BenchError, split_address

CLIENTS_PER_ADDRESS = 4_000
"""Connections per source address, because ephemeral ports are limited."""
CONNECT_SECONDS = 30.0
READY_SECONDS = 120.0


@contextlib.contextmanager
def idle_clients(address: str, count: int) -> Iterator[None]:
    """Hold `count` idle connections during the block. Raises BenchError if any fails or is closed."""
    command = [sys.executable, __file__, address, str(count)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        timer = threading.Timer(READY_SECONDS, process.kill)
        timer.start()
        try:
            if process.stdout.readline().strip() != "ready":
                raise BenchError("the idle clients could not all connect")
            timer.cancel()
            yield
            process.stdin.close()
            stayed = int(process.stdout.readline())
        finally:
            timer.cancel()
            process.kill()
    if stayed != count:
        raise BenchError(f"of {count:,} idle connections {stayed:,} stayed")


def _is_open(connection: socket.socket) -> bool:
    connection.setblocking(False)
    try:
        connection.recv(100)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _hold(server: tuple[str, int], count: int) -> None:
    """Connect and print `ready`. When stdin ends, print how many connections are still open."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    connections = [
        socket.create_connection(server, CONNECT_SECONDS, (f"127.0.0.{2 + number // CLIENTS_PER_ADDRESS}", 0))
        for number in range(count)
    ]
    print("ready", flush=True)
    sys.stdin.read()
    print(sum(map(_is_open, connections)))


if __name__ == "__main__":
    _hold(split_address(sys.argv[1]), int(sys.argv[2]))
