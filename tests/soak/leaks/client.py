"""A client that sends exactly the commands that it is given, and takes little CPU time."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence

import hiredis

from balsadb.util.address import parse_address
from soak.deployment import PATIENCE_SECONDS
from soak.results import WrongResult

FAILS = "!"
"""Marks a command whose reply must be an error."""


def encode(command: str) -> bytes:
    return hiredis.pack_command(tuple(command.removeprefix(FAILS).split()))


class Client:
    def __init__(self, address: str) -> None:
        self.socket = socket.create_connection(parse_address(address), PATIENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = hiredis.Reader()
        self._unanswered: list[str] = []

    def send(self, commands: Sequence[str]) -> None:
        self.socket.sendall(b"".join(map(encode, commands)))
        self._unanswered += commands

    def await_replies(self) -> None:
        """Read a reply for each command sent. A command that is refused by mistake would test nothing."""
        for command in self._unanswered:
            reply = self.read()
            if isinstance(reply, hiredis.ReplyError) != command.startswith(FAILS):
                raise WrongResult(f"the reply to {command} is {reply!r:.200}")
        self._unanswered.clear()

    def read(self) -> object:
        while (reply := self._reader.gets()) is False:
            if not (data := self.socket.recv(65536)):
                raise WrongResult("the server has closed a connection")
            self._reader.feed(data)
        return reply

    def close(self, *, resets: bool = False) -> None:
        if resets:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()
