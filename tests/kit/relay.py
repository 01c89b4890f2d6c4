"""A TCP relay that can hold, lose or change what passes through it."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable
from typing import Self

CHUNK_BYTES = 1 << 18


class Link:
    """One relayed connection: `near` leads to the client, and `far` to the target."""

    def __init__(self, near: socket.socket) -> None:
        self.near = near
        self.far = socket.socket()
        self.is_reset = False

    def reset(self) -> None:
        """End both sides. What has not been passed on is lost."""
        self.is_reset = True
        _shut(self.near)
        _shut(self.far)


class Relay:
    """Forwards from `address` to a target. Subclasses change the traffic in `on_request` and `on_reply`.

    Each direction of each connection has a thread, so those two may run concurrently.
    """

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))
        self._links: set[Link] = set()
        self._flowing = threading.Event()
        self._flowing.set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._accepting = _start(self._accept)

    def admits(self) -> bool:
        """Tell whether to relay a new connection, rather than close it."""
        return True

    def on_request(self, link: Link, data: bytes) -> bytes | None:
        """Return what the target gets in place of a client's data. None resets the link."""
        return data

    def on_reply(self, link: Link, data: bytes) -> bytes | None:
        """Return what the client gets in place of the target's data. None resets the link."""
        return data

    def cut(self) -> None:
        """Hold back data, new connections and ends of connections, as a pulled cable does."""
        self._flowing.clear()

    def cut_and_tell_target(self) -> None:
        """Cut so that the target sees its connections end, and the clients see nothing."""
        self.cut()
        for link in self._links.copy():
            _shut(link.far)

    def heal(self) -> None:
        """Let everything through again."""
        self._flowing.set()

    def reset(self) -> None:
        """Break every connection, as a firewall does that restarts."""
        for link in self._links.copy():
            link.reset()

    def close(self) -> None:
        """Stop listening, and end every connection."""
        _shut(self._listener)
        self._listener.close()
        self._accepting.join(10)
        self.reset()
        self.heal()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                link = Link(self._listener.accept()[0])
                self._links.add(link)
                _start(self._serve, link)

    def _serve(self, link: Link) -> None:
        with link.near, link.far, contextlib.suppress(OSError):
            for one in link.near, link.far:
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._passes(link) and self.admits():
                link.far.connect(self._target)
                replies = _start(self._carry, link, link.far, link.near, self.on_reply)
                self._carry(link, link.near, link.far, self.on_request)
                replies.join()  # or it could read from the next socket that gets the number of a closed one
        self._links.remove(link)

    def _carry(
        self,
        link: Link,
        source: socket.socket,
        sink: socket.socket,
        change: Callable[[Link, bytes], bytes | None],
    ) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(CHUNK_BYTES)) and self._passes(link):
                if (changed := change(link, data)) is None:
                    link.reset()
                elif changed:
                    sink.sendall(changed)
            if source is link.near and self._passes(link):
                sink.shutdown(socket.SHUT_WR)  # a client that has sent everything still gets its replies
                return
        self._flowing.wait()
        link.reset()

    def _passes(self, link: Link) -> bool:
        self._flowing.wait()
        return not link.is_reset


def _start(function: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def _shut(one: socket.socket) -> None:
    with contextlib.suppress(OSError):
        one.shutdown(socket.SHUT_RDWR)
