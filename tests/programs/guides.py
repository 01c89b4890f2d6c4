"""What the programs share that take their settings from the manual."""

from __future__ import annotations

import socket

from kit.waiting import wait_until
from operations_page import DOCS, Block, read


def blocks(page: str, language: str) -> list[str]:
    """Return a page's code blocks of one language."""
    parts = read((DOCS / page).read_text())
    return ["\n".join(part.lines) for part in parts if isinstance(part, Block) and part.language == language]


def wait_for_port(port: int) -> None:
    """Wait until a web server on this machine listens."""
    address = "127.0.0.1", port
    wait_until(lambda: socket.create_connection(address), 180, "the web server", despite=OSError).close()


def kill_leader(cluster) -> None:
    """Start the nodes that were killed before, and kill the leader."""
    for node in cluster.nodes.values():
        if not node.running:
            cluster.start(node.id)
    cluster.wait_ready()
    cluster.kill(cluster.wait_leader())
