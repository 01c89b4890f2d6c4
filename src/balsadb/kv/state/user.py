"""An ACL user, and the interfaces through which commands query users.

`kv.apply.acl` depends on the command table, which depends on the keyspace. To avoid an import cycle, the
keyspace and commands use only the protocols here. Calls through a protocol cost nothing extra here, because
`kv.apply.acl` is not compiled with mypyc.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

import msgspec

from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.reply import ErrorReply, Reply


class User(msgspec.Struct, frozen=True, array_like=True):
    """An ACL user as stored in the replicated state."""

    name: bytes
    born: int
    """Log index of the entry that created the user."""
    on: bool = False
    nopass: bool = False
    """True if any password is accepted."""
    passwords: tuple[bytes, ...] = ()
    """Salted hashes, `scrypt:<salt>:<hash>`."""
    rules: tuple[bytes, ...] = ()
    """Command rules in order, such as `+@read` and `-get`. `+@all` can only be the first."""
    patterns: tuple[bytes, ...] = ()
    """Key patterns: `~app:*`, `%R~x` to read, `%W~x` to write."""
    channels: tuple[bytes, ...] = ()
    """Patterns of the pub/sub channels that the user may use. A new user has none."""
    databases: tuple[int, ...] | None = None
    """The databases that the user is confined to, in order; None for all."""

    @property
    def commands(self) -> bytes:
        """The command rules as ACL GETUSER shows them."""
        base = () if self.rules[:1] == (b"+@all",) else (b"-@all",)
        return b" ".join((*base, *self.rules))


class AccountView(Protocol):
    """A user with its permissions: a `kv.apply.acl.Account`."""

    user: User

    @property
    def reads_all_keys(self) -> bool:
        """Tell whether the user may read every key."""
        ...

    def reads_prefix(self, prefix: bytes) -> bool:
        """Tell whether the user may read every key with a prefix."""
        ...

    def may_use(self, key: bytes, writes: bool) -> bool:
        """Tell whether the user's key patterns allow reading a key, or with `writes` changing it."""
        ...

    def refuse(self, argv: Sequence[bytes], database: int, level: int = NEWEST) -> ErrorReply | None:
        """Return the error reply if the user may not run a command in a database; None if the user may."""
        ...


class UsersView(Protocol):
    """All ACL users except `default`. `kv.apply.acl.Users` says what each method does."""

    data: bytes

    def load(self, data: bytes) -> None: ...

    def copy(self) -> UsersView: ...

    def __iter__(self) -> Iterator[User]: ...

    def get(self, name: bytes) -> AccountView | None: ...

    def find(self, name: bytes, born: int) -> AccountView | None: ...

    def may(
        self, caller: AccountView | None, argv: list[bytes], database: int, level: int
    ) -> bool | None: ...

    def dry_run(self, name: bytes, argv: list[bytes], database: int, level: int) -> Reply: ...

    def change(
        self, name: bytes, modifiers: Sequence[bytes], salt: bytes, index: int, level: int
    ) -> ErrorReply | None: ...

    def remove(self, names: Sequence[bytes]) -> int | ErrorReply: ...
