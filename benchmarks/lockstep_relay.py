"""A relay in front of a node that delivers the replies to a pipeline in one piece, once the client waits.

How often a client reads, and so how much it works, would otherwise depend on the speed of the node.
"""

from __future__ import annotations

import contextlib
import re
import select
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hiredis

from harness import split_address

READ_BYTES = 1 << 20
HEARTBEAT = re.compile(rb"-HEARTBEAT \w+\r\n")


def wait_for_state(pid: int, state: str) -> None:
    """Wait until a process's main thread sleeps (S) or is stopped (T), or until the process has ended."""
    while Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2][1] not in (state, "Z"):
        time.sleep(0.0005)


def receive(connection: socket.socket) -> bytes:
    """Return the next bytes. Raises ConnectionError at the end of the stream."""
    if data := connection.recv(READ_BYTES):
        return data
    raise ConnectionError("the connection was closed")


def _count_values(reader: hiredis.Reader, data: bytes) -> int:
    reader.feed(data)
    count = 0
    while reader.gets() is not False:
        count += 1
    return count


def _forward(client: socket.socket, node: socket.socket, pid: int) -> None:
    commands = hiredis.Reader()
    while select.select([client], [], []):
        wait_for_state(pid, "S")
        request = receive(client)
        node.sendall(request)
        expected = _count_values(commands, request)
        replies = b""
        while _count_values(hiredis.Reader(), replies) < expected:
            replies = HEARTBEAT.sub(b"", replies + receive(node))
        client.sendall(replies)


@contextlib.contextmanager
def relaying(listen: str, node: str, pid: int) -> Iterator[None]:
    """Relay the connections of the process `pid` to a node."""

    def serve(client: socket.socket, *_: object) -> Any:
        with contextlib.suppress(OSError), socket.create_connection(split_address(node)) as connection:
            _forward(client, connection, pid)

    with socketserver.ThreadingTCPServer(split_address(listen), serve) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
