"""One user, and what commands may ask about users.

`kv.apply.acl` knows the table of all commands, and those know the keyspace. So keyspace and commands know
users
only by the protocols here. No call is slower for that: `kv.apply.acl` is not compiled.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

import msgspec

from balsadb.kv.protocol.reply import ErrorReply, Reply


class User(msgspec.Struct, frozen=True, array_like=True):
    """One user, as it stands in the state."""

    name: bytes
    born: int
    """Log index of the entry that made it."""
    on: bool = False
    nopass: bool = False
    """True when any password is right."""
    passwords: tuple[bytes, ...] = ()
    """Salted hashes, `scrypt:<salt>:<hash>`."""
    rules: tuple[bytes, ...] = ()
    """Commands given and taken, in their order, such as `+@read` and `-get`; `+@all` only as the first."""
    patterns: tuple[bytes, ...] = ()
    """Of keys: `~app:*`, `%R~x` to read, `%W~x` to write."""
    channels: tuple[bytes, ...] = ()
    """Patterns of channels. Only what `default` may do as well begins with all of them, `*`."""

    @property
    def commands(self) -> bytes:
        """The rules as ACL GETUSER shows them."""
        base = () if self.rules[:1] == (b"+@all",) else (b"-@all",)
        return b" ".join((*base, *self.rules))


class AccountView(Protocol):
    """A user with its rights: a `kv.apply.acl.Account`."""

    user: User

    @property
    def reads_all_keys(self) -> bool:
        """Tell whether the user may read whatever key there is."""
        ...

    def refuse(self, argv: Sequence[bytes]) -> ErrorReply | None:
        """Return why the user may not run a command, or None."""
        ...


class UsersView(Protocol):
    """All users but `default`. `kv.apply.acl.Users` says what each method does."""

    def __iter__(self) -> Iterator[User]: ...

    def get(self, name: bytes) -> AccountView | None: ...

    def find(self, name: bytes, born: int) -> AccountView | None: ...

    def may(self, asker: AccountView | None, argv: list[bytes]) -> bool | None: ...

    def dry_run(self, name: bytes, argv: list[bytes]) -> Reply: ...

    def change(
        self, name: bytes, modifiers: Sequence[bytes], salt: bytes, index: int, level: int
    ) -> ErrorReply | None: ...

    def remove(self, names: Sequence[bytes]) -> int | ErrorReply: ...
