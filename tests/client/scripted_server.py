"""A server that behaves as a script says, for tests of clients. It runs in threads of its own."""

from __future__ import annotations

import contextlib
import random
import socket
import struct
import threading
from collections.abc import Callable

from model_database import Conversation, Database, hello, tagged

from balsadb.resp.parser import CommandParser

Act = Callable[["ScriptedServer", socket.socket], None]
"""What the server does with one connection. When it returns the connection is closed."""

NO_HEARTBEATS = b"-ERR this server sends no heartbeats\r\n"
OF_THE_CLERK = b"CLERK", b"SESSION"
"""The commands that a Clerk sends of its own accord."""
_ONE_AT_A_TIME = threading.Lock()


class ScriptedServer:
    """Listens on a free port; the n-th connection gets the n-th act, later ones the last."""

    def __init__(self, *acts: Act, database: Database | None = None) -> None:
        self.acts = acts or (serve,)
        self.database = database or Database()
        """Several servers that share one are as good as a cluster."""
        self.data = self.database.data
        self._of_thread = threading.local()
        self.commands: list[list[bytes]] = []
        """Every data command received, in order, without what a session adds to it."""
        self.leader: tuple[str, int] | None = None
        self.accepted = 0
        self.ended = threading.Event()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = self._listener.getsockname()
        self._connections: list[socket.socket] = []
        self._threads: list[threading.Thread] = []
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    @property
    def conversation(self) -> Conversation:
        """What the connection of this thread has said so far."""
        if not hasattr(self._of_thread, "conversation"):
            self._of_thread.conversation = Conversation()
        return self._of_thread.conversation

    @property
    def _has_tag(self) -> bool:
        return hasattr(self._of_thread, "has_tag")

    def as_node(self, replies: bytes) -> bytes:
        """Return replies as the connection of this thread gets them."""
        return tagged(replies) if self._has_tag else replies

    @property
    def server(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                if self.ended.is_set():
                    connection.close()
                    return
                # close() returns when the other end has our FIN, so that a test can rely on it.
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 5))
                self._connections.append(connection)
                act = self.acts[min(self.accepted, len(self.acts) - 1)]
                self.accepted += 1
                thread = threading.Thread(target=self._play, args=(act, connection), daemon=True)
                self._threads.append(thread)
                thread.start()

    def _play(self, act: Act, connection: socket.socket) -> None:
        with contextlib.suppress(OSError), connection:
            act(self, connection)

    def read(self, connection: socket.socket, parser: CommandParser) -> list[list[bytes]]:
        """Return the next commands; an empty list when the client has gone."""
        while data := connection.recv(65536):
            commands = parser.feed(data)
            if (
                not self._has_tag
                and commands
                and commands[0] == [b"CLERK", b"HELLO"]
                and commands[1:] in ([], [[b"HEARTBEAT"]])
            ):
                connection.sendall(self._hello() + NO_HEARTBEATS * len(commands[1:]))
            elif commands:
                return commands
        return []

    def wait_until_closed(self) -> None:
        """Wait until the server has closed the connections accepted so far."""
        for thread in list(self._threads):
            thread.join(5)

    def answer(self, command: list[bytes]) -> bytes:
        """Run a command on a plain dict."""
        match command:
            case [b"CLUSTER", b"SLOTS"]:
                return self._members()
            case [b"CLERK", b"HELLO"]:
                return self._hello()
        what = self.conversation.take(command)
        with _ONE_AT_A_TIME:
            return what if isinstance(what, bytes) else self.as_node(self.database.run(*what))

    def _hello(self) -> bytes:
        self._of_thread.has_tag = True
        return hello(self._members())

    def _members(self) -> bytes:
        if self.leader is None:
            return b"*0\r\n"
        host, port = self.leader
        return b"*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$%d\r\n%b\r\n:%d\r\n" % (len(host), host.encode(), port)

    def note(self, commands: list[list[bytes]]) -> None:
        """Write down the data commands."""
        for command in commands:
            if command[0] not in (*OF_THE_CLERK, b"CLUSTER"):
                self.commands.append(command[4:] if command[0] == b"ONCE" else command)

    def __enter__(self) -> ScriptedServer:
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        for connection in self._connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        with contextlib.suppress(OSError):
            socket.create_connection(self.address, 1).close()  # wakes the acceptor
        self._acceptor.join(5)
        self._listener.close()
        for thread in self._threads:
            thread.join(5)


def serve(server: ScriptedServer, connection: socket.socket) -> None:
    """Answer everything."""
    parser = CommandParser()
    while commands := server.read(connection, parser):
        server.note(commands)
        connection.sendall(b"".join(map(server.answer, commands)))


def close_at_once(server: ScriptedServer, connection: socket.socket) -> None:
    """Close right after the handshake."""
    if connection.recv(65536).endswith(b"HEARTBEAT\r\n"):
        connection.sendall(hello() + NO_HEARTBEATS)
        connection.recv(1)


def close_after_reading(server: ScriptedServer, connection: socket.socket) -> None:
    """Read a command, do it, and close without an answer."""
    commands = server.read(connection, CommandParser())
    server.note(commands)
    for command in commands:
        server.answer(command)


def keep_silent(server: ScriptedServer, connection: socket.socket) -> None:
    """Read and never answer."""
    parser = CommandParser()
    while server.read(connection, parser):
        pass


def say(text: bytes) -> Act:
    """Answer every command with this text, except requests for the leader's address."""

    def act(server: ScriptedServer, connection: socket.socket) -> None:
        parser = CommandParser()
        while commands := server.read(connection, parser):
            connection.sendall(
                b"".join(hello() if c[0] == b"CLERK" else server.as_node(text) for c in commands)
            )

    return act


def close_after_doing(server: ScriptedServer, connection: socket.socket) -> None:
    """Serve; but as soon as a data command comes, do it and close without an answer."""
    parser = CommandParser()
    while commands := server.read(connection, parser):
        server.note(commands)
        answers = [server.answer(command) for command in commands]
        if any(command[0] not in OF_THE_CLERK for command in commands):
            return
        connection.sendall(b"".join(answers))


def cut_now_and_then(seed: int, share: float) -> Act:
    """Serve; but a share of all answers is thrown away, all or a part of it, and the connection closed."""
    chance = random.Random(seed)

    def act(server: ScriptedServer, connection: socket.socket) -> None:
        parser = CommandParser()
        while commands := server.read(connection, parser):
            answers = b"".join(map(server.answer, commands))
            if chance.random() < share:
                connection.sendall(answers[: chance.randrange(len(answers) + 1)])
                return
            connection.sendall(answers)

    return act


def refuse_data(text: bytes) -> Act:
    """Answer data commands with this text and everything else as it should be."""

    def act(server: ScriptedServer, connection: socket.socket) -> None:
        parser = CommandParser()
        while commands := server.read(connection, parser):
            server.note(commands)
            connection.sendall(
                b"".join(server.answer(c) if c[0] in OF_THE_CLERK else server.as_node(text) for c in commands)
            )

    return act


def answer_once_then_close(server: ScriptedServer, connection: socket.socket) -> None:
    """Answer what comes first, then close, as a server that is restarted between two calls."""
    commands = server.read(connection, CommandParser())
    server.note(commands)
    connection.sendall(b"".join(map(server.answer, commands)))


def answer_writes_only(server: ScriptedServer, connection: socket.socket) -> None:
    """Serve, but never answer a GET, nor what comes after it."""
    parser = CommandParser()
    while commands := server.read(connection, parser):
        for command in commands:
            if command[0] == b"GET":
                return keep_silent(server, connection)
            connection.sendall(server.answer(command))
