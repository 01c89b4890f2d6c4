"""A node's accounts: `default` has the node's own password, the others are replicated users.

`default` has all permissions, so no ACL change can lock the operator out. Without a password file every
client is `default` until it logs in as another user.
"""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.confinement import EVERY_DATABASE
from balsadb.kv.protocol.features import NEWEST, is_held
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.replica import Replica
from balsadb.server.auth.default_user import Passwords
from balsadb.server.auth.passwords import ANY, DEFAULT

type Identity = tuple[bytes, int]
"""A user's name and the log index at which that user was created. The index is 0 for `default`."""


class Accounts:
    """The users and their permissions. The methods are fast enough to call on the event loop."""

    def __init__(self, passwords: Passwords | None = None) -> None:
        """`passwords` are those of `default`; None means that it needs none."""
        self._passwords = passwords
        self.open = passwords is None
        """True if `default` needs no password, so that a new connection is logged in as `default`."""
        self.users = Users()
        """The replicated ACL users of the state machine; empty until `serve` is called."""
        self._replica: Replica | None = None

    def serve(self, replica: Replica) -> None:
        """Look up ACL users in this replica's state machine from now on."""
        self._replica, self.users = replica, replica.view.users

    def is_default(self, password: bytes) -> bool:
        """Tell whether `default` has this password."""
        return self._passwords is not None and self._passwords.accepts(password)

    def passwords(self, user: bytes) -> Sequence[bytes]:
        """Return values that change whenever a user's passwords do."""
        return self._passwords.valid if user == DEFAULT and self._passwords else self.hashes(user)

    def hashes(self, user: bytes) -> Sequence[bytes]:
        """Return a replicated user's password hashes; `ANY` if every password is accepted."""
        account = self.users.get(user)
        if account is None or not account.user.on:
            return ()
        return ANY if account.user.nopass else account.user.passwords

    def identify(self, user: bytes) -> Identity:
        """Return the name and creation index of a user. A deleted and recreated user has a new index."""
        account = self.users.get(user)
        return user, 0 if account is None else account.user.born

    def refuse(
        self, who: Identity, argv: Sequence[bytes], database: int = EVERY_DATABASE
    ) -> ErrorReply | None:
        """Return the error if the user may not run a command in a database or was deleted, else None."""
        account = self.users.find(*who)
        return None if account is None else account.refuse(argv, database)

    def may_enter(self, who: Identity, database: int) -> bool:
        """Tell whether a user's `db=` rule allows a database."""
        account = self.users.find(*who)
        return account is None or account.permissions.may_enter(database)

    @property
    def lacks_database_rules(self) -> bool:
        """Tell whether the cluster is known to be at a feature level without `db=` rules."""
        features = None if self._replica is None else self._replica.view.features
        return features is not None and is_held(features.level, NEWEST) and not features.database_rules

    @property
    def salt(self) -> bytes:
        """The per-cluster value from which password salts are derived; empty until it is known."""
        return self.users.salt or (b"" if self._replica is None else self._replica.configuration.cluster_id)
