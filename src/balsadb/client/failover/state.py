"""The state that a client has given its connection, as commands that give it to another connection."""

from __future__ import annotations

from typing import Final

from balsadb.client.protocol.handshake import Handshake
from balsadb.client.protocol.history import Pin
from balsadb.protocol.command_slots import CHANNELS_SLOT, NO_REVISION
from balsadb.protocol.hash_slots import key_slot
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


type Login = tuple[bytes, ...]
"""The arguments of an AUTH; empty for the user that a connection has at first."""
type Identity = tuple[tuple[bytes, ...], tuple[bytes, ...], int]
"""What clients must have in common to share a connection: the logins, state and database of its
`Handshake`."""
ANONYMOUS: Final[Identity] = (), (), 0

_OF_ONE_NODE: Final = b"CACHING", b"ID", b"INFO", b"LIST", b"TRACKING"
"""The subcommands of CLIENT whose reply or effect depends on the node."""
_INVISIBLE: Final = b"LIB-NAME", b"LIB-VER"
"""The settings that have no effect on other commands."""


class ConnectionState:
    """Follows the commands that change a connection. The server has checked them, so it bounds their size."""

    def __init__(self, database: int = 0, resp3: bool = False, is_preset: bool = False) -> None:
        """With `is_preset` the frontend itself gives each connection a login, `database` and protocol."""
        self.login: Login = ()
        self.resp3 = resp3
        self.database = database
        self.watched: dict[bytes, bytes] = {}
        """The watched keys, each with its revision at the first WATCH."""
        self.monitors = False
        self.tracking: list[list[bytes]] = []
        """The CLIENT TRACKING ON commands in effect. There may be several, since prefixes add up."""
        self.subscriptions: dict[bytes, dict[bytes, None]] = {}
        """Channels and patterns, by the command that subscribes to them. No entry is empty."""
        self.only_listens = False
        """True from a SUBSCRIBE in RESP2 on: the node then refuses all commands but those of Pub/Sub."""
        self.may_monitor = False
        """True from when a MONITOR is sent."""
        self.client_id = b""
        """The reply to CLIENT ID, which holds until the next move; empty if the client has not asked."""
        self._watch_pin = Pin()
        self._settings: dict[bytes, tuple[Login, list[bytes]]] = {}
        """The last command that set each other setting, with the login that had the permission for it."""
        self._is_preset = is_preset
        self._has_protocol = False
        self._is_reset = False
        self._has_moved = False
        """True if the watches have outlived their connection."""

    @property
    def hears(self) -> bool:
        """Tell whether the client gets messages that no later command can make up for."""
        return bool(self.subscriptions) or self.monitors

    @property
    def listens(self) -> bool:
        """Tell whether the server sends data that no command asked for."""
        return self.hears or bool(self.tracking)

    @property
    def caches(self) -> bool:
        """Tell whether the client gets invalidations on this connection."""
        return bool(self.tracking) and self.resp3

    @property
    def is_pinned(self) -> bool:
        """Tell whether a move to another node would lose something."""
        return bool(self.client_id or self.watched)

    @property
    def name(self) -> bytes:
        """The name that the client has given its connection; empty if it has none."""
        setting = self._settings.get(b"SETNAME")
        return b"" if setting is None else setting[1][-1]

    def begin(self, name: bytes) -> None:
        """Follow a command that is being sent, whose messages may arrive together with its reply."""
        if name == b"SUBSCRIBE":
            self.only_listens = not self.resp3
        elif name == b"MONITOR":
            self.may_monitor = True

    def settle(self) -> None:
        """Correct what `begin` has assumed, now that the command has finished."""
        self.only_listens = bool(self.subscriptions) and not self.resp3
        self.may_monitor = self.monitors

    def set_client_id(self, client_id: bytes) -> None:
        """Follow a CLIENT ID, or with an empty one, the end of its connection."""
        self.client_id = client_id

    def begin_watches(self) -> Pin:
        """Return the pin for the first WATCH, which records the history of its revisions."""
        self._watch_pin = Pin(is_fixed=False)
        return self._watch_pin

    def pin_of_watches(self) -> Pin:
        """Return the pin that keeps an EXEC in that history."""
        self._watch_pin.is_fixed = True
        return self._watch_pin

    def suits_any_shard(self, argv: list[bytes]) -> bool:
        """Tell whether a command only sets up the connection, so that any shard can answer it."""
        name, subcommand = [word[:16].upper() for word in (*argv, b"")[:2]]
        sets_up = (
            subcommand not in _OF_ONE_NODE if name == b"CLIENT" else name in (b"AUTH", b"HELLO", b"SELECT")
        )
        return sets_up and not (self.listens or self.is_pinned) and (name == b"SELECT" or not self.database)

    def confirmations(self, argv: list[bytes]) -> int:
        """Return the number of replies to a command of `SUBSCRIBING` that succeeds."""
        kind, adds = SUBSCRIBING[argv[0].upper()]
        return max(1, len(argv) - 1 if adds or len(argv) > 1 else len(self.subscriptions.get(kind, ())))

    def apply(self, argv: list[bytes]) -> None:
        """Follow a command that has succeeded, other than WATCH."""
        name = argv[0].upper()
        if name in SUBSCRIBING:
            self._subscribe(name, argv[1:])
        elif name == b"AUTH":
            self.login = tuple(argv[1:])
        elif name == b"HELLO":
            self._hello(argv[1:])
        elif name == b"SELECT":
            if int(argv[1]) != self.database:
                self._void_watches()
            self.database = int(argv[1])
            self._settings[name] = self.login, argv
        elif name == b"UNWATCH":
            self.watched = {}
        elif name == b"MONITOR":
            self.monitors = True
        elif name == b"READONLY":
            self._settings[name] = self.login, argv
            if self._has_moved:
                self._void_watches()
        elif name == b"READWRITE":
            self._settings.pop(b"READONLY", None)
        elif name == b"CLIENT":
            self._client(argv[1].upper(), argv)
        elif name == b"RESET":
            self.drop_pending()
            self.login, self.resp3, self.database, self._has_protocol = (), False, 0, False
            self._settings, self._is_reset = {}, self._is_preset

    def watch(self, keys: list[bytes], revisions: list[bytes]) -> None:
        """Follow a WATCH."""
        self._has_moved = self._has_moved and bool(self.watched)
        for key, revision in zip(keys, revisions, strict=True):
            if self.watched.setdefault(key, revision) != revision:
                self.watched[key] = NO_REVISION

    def move(self) -> None:
        """Follow the loss of the connection. A stale read at another node may be older than a WATCH."""
        self._has_moved = True
        if b"READONLY" in self._settings:
            self._void_watches()

    def _void_watches(self) -> None:
        self.watched = dict.fromkeys(self.watched, NO_REVISION)

    def drop_pending(self) -> None:
        """End all watches, subscriptions and tracking, and keep the settings."""
        self.watched, self.monitors, self.tracking, self.subscriptions = {}, False, [], {}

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
            self._has_protocol = self.resp3 or self._is_preset or b"SETNAME" in self._settings
        at = 1
        while at + 1 < len(words):
            if words[at].upper() == b"AUTH":
                self.login, at = tuple(words[at + 1 : at + 3]), at + 3
            else:
                # Unlike CLIENT SETNAME, HELLO needs no permission.
                self._settings[b"SETNAME"] = _ANY_USER, [b"HELLO", words[0], b"SETNAME", words[at + 1]]
                at, self._has_protocol = at + 2, True

    def _client(self, subcommand: bytes, argv: list[bytes]) -> None:
        if subcommand in (b"SETNAME", b"NO-EVICT", b"NO-TOUCH"):
            self._settings[subcommand] = self.login, argv
        elif subcommand == b"SETINFO":
            self._settings[argv[2].upper()] = self.login, argv
        elif subcommand == b"TRACKING" and argv[2].upper() == b"OFF":
            self.tracking = []
        elif subcommand == b"TRACKING":
            adding = [one for one in self.tracking if one != argv and b"PREFIX" in map(bytes.upper, one)]
            self.tracking = [*adding, argv]

    def handshake(self) -> Handshake:
        """Return the commands that restore this state on a new connection, except for the watches."""
        logins, state = self._restoring(list(self._settings.values()))
        state += self.tracking
        settings = len(state)
        state += [[b"MONITOR"]] * self.monitors
        state += [[kind, channel] for kind, held in self.subscriptions.items() for channel in held]
        handshake = Handshake(_encoded(logins), _encoded(state), self.database)
        handshake.settings, handshake.slot = handshake.state[:settings], self.slot_of_channels([])
        return handshake

    def slot_of_channels(self, argv: list[bytes]) -> int:
        """Return the slot of the subscriptions, or without any, of those that a command adds."""
        channels = self.subscriptions.get(b"SSUBSCRIBE", ())
        is_first = not self.subscriptions and len(argv) > 1 and argv[0].upper() == b"SSUBSCRIBE"
        return (
            key_slot(argv[1]) if is_first else key_slot(next(iter(channels))) if channels else CHANNELS_SLOT
        )

    def identity(self) -> Identity | None:
        """Return what a shared connection needs to stand for this one; None if it can't."""
        settings = [slot for slot in self._settings if slot not in _INVISIBLE]
        if self.listens or self.is_pinned or any(slot != b"SELECT" for slot in settings):
            return None
        select = self._settings.get(b"SELECT")
        logins, state = self._restoring([select] if select is not None and self.database else [])
        return tuple(_encoded(logins)), tuple(_encoded(state)), self.database

    def _restoring(
        self, settings: list[tuple[Login, list[bytes]]]
    ) -> tuple[list[list[bytes]], list[list[bytes]]]:
        """Return the commands up to the last AUTH, and the settings after it.

        What another user has set is set by that user again, since this one may lack the permission.
        """
        logins: list[list[bytes]] = [[b"RESET"]] * self._is_reset
        state: list[list[bytes]] = []
        for login, argv in sorted(settings, key=lambda setting: len(setting[0])):
            if login == _ANY_USER or _user(login) == _user(self.login):
                state.append(argv)
            else:
                logins += [[b"AUTH", *login], argv] if login else [argv]
        if self.login:
            logins.append([b"AUTH", *self.login])
        if self._has_protocol:
            state.append([b"HELLO", b"3" if self.resp3 else b"2"])
        return logins, state


_ANY_USER: Final[Login] = b"", b"", b""
"""Stands for the login of a setting that needs no permission."""


def _user(login: Login) -> bytes:
    return login[0] if len(login) == 2 else b"default" if login else b""


def _encoded(commands: list[list[bytes]]) -> list[bytes]:
    return [encode_command(argv) for argv in commands]
