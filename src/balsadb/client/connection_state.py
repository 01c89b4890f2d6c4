"""The state that a client has given its connection, as commands that give it to another connection."""

from __future__ import annotations

from typing import Final

from balsadb.resp.decode import encode_command

SUBSCRIBING: Final = {
    b"SUBSCRIBE": (b"SUBSCRIBE", True),
    b"UNSUBSCRIBE": (b"SUBSCRIBE", False),
    b"PSUBSCRIBE": (b"PSUBSCRIBE", True),
    b"PUNSUBSCRIBE": (b"PSUBSCRIBE", False),
    b"SSUBSCRIBE": (b"SSUBSCRIBE", True),
    b"SUNSUBSCRIBE": (b"SSUBSCRIBE", False),
}
"""The commands that change subscriptions, each with the kind that it changes and whether it adds."""


class ConnectionState:
    """Follows the commands that change a connection. The server has checked them, so it bounds their size."""

    def __init__(self) -> None:
        self.login: tuple[bytes, ...] = ()
        """The arguments of the last AUTH; empty without one."""
        self.resp3 = False
        self.database = 0
        self.watched: bytes | None = None
        """One of the watched keys; None if there is none."""
        self.monitors = False
        self.tracking: list[list[bytes]] = []
        """The CLIENT TRACKING ON commands in effect. There may be several, since prefixes add up."""
        self.subscriptions: dict[bytes, dict[bytes, None]] = {}
        """Channels and patterns, by the command that subscribes to them. No entry is empty."""
        self._options: dict[bytes, list[bytes]] = {}
        """The last command that set each of the other options, such as the name."""

    @property
    def listens(self) -> bool:
        """Tell whether the server sends data that no command asked for."""
        return bool(self.subscriptions or self.tracking or self.monitors)

    def confirmations(self, argv: list[bytes]) -> int:
        """Return the number of replies to a command of `SUBSCRIBING` that succeeds."""
        kind, adds = SUBSCRIBING[argv[0].upper()]
        return max(1, len(argv) - 1 if adds or len(argv) > 1 else len(self.subscriptions.get(kind, ())))

    def apply(self, argv: list[bytes]) -> None:
        """Follow a command that has succeeded. EXEC and DISCARD count even if they failed."""
        name = argv[0].upper()
        if name in SUBSCRIBING:
            self._subscribe(name, argv[1:])
        elif name == b"AUTH":
            self.login = tuple(argv[1:])
        elif name == b"HELLO":
            self._hello(argv[1:])
        elif name == b"SELECT":
            self.database = int(argv[1])
        elif name == b"WATCH":
            self.watched = argv[1]
        elif name in (b"UNWATCH", b"EXEC", b"DISCARD"):
            self.watched = None
        elif name == b"MONITOR":
            self.monitors = True
        elif name in (b"READONLY", b"READWRITE"):
            self._options[b"READONLY"] = argv
        elif name == b"CLIENT":
            self._client(argv[1].upper(), argv)
        elif name == b"RESET":
            self.login, self.resp3, self.database, self.watched, self.monitors = (), False, 0, None, False
            self.tracking, self.subscriptions = [], {}
            self._options = {slot: one for slot, one in self._options.items() if slot.startswith(b"LIB-")}

    def _subscribe(self, name: bytes, channels: list[bytes]) -> None:
        kind, adds = SUBSCRIBING[name]
        held = self.subscriptions.setdefault(kind, {})
        for channel in channels or list(held):
            if adds:
                held[channel] = None
            else:
                held.pop(channel, None)
        if not held:
            del self.subscriptions[kind]

    def _hello(self, words: list[bytes]) -> None:
        if words:
            self.resp3 = words[0] == b"3"
        at = 1
        while at + 1 < len(words):
            if words[at].upper() == b"AUTH":
                self.login, at = tuple(words[at + 1 : at + 3]), at + 3
            else:
                self._options[b"SETNAME"], at = [b"CLIENT", b"SETNAME", words[at + 1]], at + 2

    def _client(self, subcommand: bytes, argv: list[bytes]) -> None:
        if subcommand in (b"SETNAME", b"NO-EVICT", b"NO-TOUCH"):
            self._options[subcommand] = argv
        elif subcommand == b"SETINFO":
            self._options[argv[2].upper()] = argv
        elif subcommand == b"TRACKING" and argv[2].upper() == b"OFF":
            self.tracking = []
        elif subcommand == b"TRACKING":
            adding = [one for one in self.tracking if one != argv and b"PREFIX" in map(bytes.upper, one)]
            self.tracking = [*adding, argv]

    def handshake(self) -> list[bytes]:
        """Return the encoded commands that restore this state on a new connection. Each has one reply."""
        commands = [[b"AUTH", *self.login]] if self.login else []
        if self.resp3:
            commands.append([b"HELLO", b"3"])
        if self.watched is not None:
            # A new connection can't tell whether the watched keys have changed, so its EXEC must abort. It
            # does if a SELECT leaves the database of a WATCH. A retry of an EXEC that has run still gets the
            # reply from its session.
            commands += [[b"WATCH", self.watched], [b"SELECT", b"1"]]
        if self.database or self.watched is not None:
            commands.append([b"SELECT", b"%d" % self.database])
        commands += self._options.values()
        commands += self.tracking
        if self.monitors:
            commands.append([b"MONITOR"])
        commands += [[kind, channel] for kind, held in self.subscriptions.items() for channel in held]
        return [encode_command(argv) for argv in commands]
