"""The commands and logins that this node has denied, for ACL LOG."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice
from typing import Final

from balsadb.kv.apply.permissions import Permissions, name_of
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.setting_types import Number
from balsadb.protocol.errors import NO_CHANNEL_PERMISSION, NO_DATABASE_PERMISSION, NO_KEY_PERMISSION
from balsadb.protocol.reply import ErrorReply
from balsadb.server.clients.context.client_state import ClientState

ENTRIES: Final = Number(128)
"""Default and range of `acllog-max-len`."""
ENTRIES_LIMIT: Final = 4_096
"""Hard limit on `acllog-max-len`."""
OBJECT_BYTES_MAX: Final = 256
"""A longer name of a key or channel is cut."""
GROUPED_MS: Final = 60_000
GROUPED_ENTRIES: Final = 10
"""As in Redis, a denial is counted in an equal entry if that is one of the newest ten, and a minute old at
most."""
UNKNOWN_USER: Final = b"(unknown)"
"""Stands for the name of a user who does not exist, because it may be a misplaced password."""


@dataclass
class Entry:
    """One denial, and its repetitions."""

    number: int
    what: tuple[bytes, bytes, bytes, bytes]
    """The reason, the context, the object and the user."""
    created_ms: int
    updated_ms: int = 0
    count: int = 0
    client: bytes = b""
    """The line of CLIENT LIST about the connection that was denied last."""


class AclLog:
    """The newest denials of one node."""

    def __init__(self, wall_ms: Callable[[], int], describe: Callable[[ClientState, int], bytes]) -> None:
        """`describe` returns the line of CLIENT LIST about a client at a time."""
        self.entries: deque[Entry] = deque()
        """The entries, newest first."""
        self.entries_max = ENTRIES.default
        self.denials = dict.fromkeys((b"auth", b"command", b"key", b"channel", b"database"), 0)
        """The number of denials since the node started, by reason."""
        self._wall_ms, self._describe = wall_ms, describe
        self._number = 0

    def keep(self, entries_max: int) -> None:
        """Set `acllog-max-len`, and drop the oldest entries beyond it."""
        self.entries_max = entries_max
        while len(self.entries) > min(entries_max, ENTRIES_LIMIT):
            self.entries.pop()

    def add_login(self, client: ClientState, command: bytes, user: bytes | None) -> None:
        """Log a wrong password; `user` is None if there is no user of the given name."""
        self._add(client, b"auth", command.upper(), user or UNKNOWN_USER)

    def add_command(
        self, client: ClientState, permissions: Permissions, argv: list[bytes], refusal: ErrorReply
    ) -> None:
        """Log a command that `permissions` have rejected with `refusal`."""
        command = lookup(argv[0])
        if command is None:
            return
        if refusal is NO_KEY_PERMISSION:
            self._add(client, b"key", permissions.find_closed_key(command, argv) or b"", client.user)
        elif refusal is NO_CHANNEL_PERMISSION:
            self._add(client, b"channel", permissions.find_closed_channel(command, argv) or b"", client.user)
        elif refusal is NO_DATABASE_PERMISSION:
            name = name_of(command, argv) or command.name
            self._add(
                client, b"database", permissions.find_closed_database(name, argv) or name.lower(), client.user
            )
        else:
            # The error quotes the permission that is missing, such as 'config|get'.
            self._add(client, b"command", refusal.text.rsplit(b"'", 2)[-2], client.user)

    def _add(self, client: ClientState, reason: bytes, name: bytes, user: bytes) -> None:
        now_ms = self._wall_ms()
        what = reason, b"multi" if client.queued >= 0 else b"toplevel", name[:OBJECT_BYTES_MAX], user
        self.denials[reason] += 1
        for place, entry in enumerate(islice(self.entries, GROUPED_ENTRIES)):
            if entry.what == what and now_ms - entry.updated_ms <= GROUPED_MS:
                del self.entries[place]
                break
        else:
            entry = Entry(self._number, what, now_ms)
            self._number += 1
        entry.count += 1
        entry.updated_ms, entry.client = now_ms, self._describe(client, now_ms)
        self.entries.appendleft(entry)
        self.keep(self.entries_max)
