"""A real Redis to compare with."""

from __future__ import annotations

import contextlib
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from installed import require
from kit.waiting import wait_until


@contextlib.contextmanager
def real_redis(directory: Path, *options: str, program: str = "redis-server") -> Iterator[int]:
    """Run a Redis that keeps nothing, and yield its port."""
    program = require(program)
    port = free_port()
    settings = ["--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]
    settings += ["--dir", str(directory), "--logfile", str(directory / "log"), *options]
    process = subprocess.Popen([program, *settings], stdout=subprocess.DEVNULL)
    try:
        wait_until(lambda: answers(port, process, directory / "log"), 300, "redis-server", every=0.005)
        yield port
    finally:
        process.terminate()
        process.wait(10)


def free_port() -> int:
    """Return a port that is free."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
    return port


def answers(port: int, process: subprocess.Popen[bytes], log: Path) -> bool:
    """Tell whether a Redis serves. It must not have exited."""
    assert process.poll() is None, f"redis-server did not start: {log.exists() and log.read_text()}"
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 5) as connection:
        connection.sendall(b"PING\r\n")
        return connection.recv(64).startswith((b"+PONG", b"-NOAUTH"))
    return False
