"""The address, credentials and TLS settings of an import's source, as opposed to the target's."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from balsadb.client.config.credentials import Credentials, make_credentials
from balsadb.client.config.resolution import find_target
from balsadb.client.config.tls import Tls, from_environment
from balsadb.client.core.call import Address
from balsadb.errors import UsageError
from balsadb.util.password_file import read_password, read_password_file

if TYPE_CHECKING:
    from ssl import SSLContext

PASSWORD_VARIABLE: Final = "BALSADB_SOURCE_PASSWORD"


@dataclass(frozen=True)
class Flags:
    """The `--source-*` flags of `balsadb import`: credentials and TLS settings for the source server."""

    user: str | None = None
    password_file: str | None = None
    tls_ca: str | None = None
    tls_cert: str | None = None
    tls_key: str | None = None


@dataclass(frozen=True)
class Login:
    """The parameters for connecting to the source."""

    address: Address
    credentials: Credentials | None = None
    tls: SSLContext | None = None

    @classmethod
    def of(cls, url: str, flags: Flags | None = None) -> Login:
        """Build a login from a Redis URL or HOST:PORT, and the flags. Raises UsageError."""
        flags = flags or Flags()
        named = find_target(url, "the source")
        if len(named.addresses) > 1:
            raise UsageError("the source is one server; the shards of a Redis Cluster are found from any one")
        password: str | bytes | None = named.password
        if flags.password_file is not None:
            password = read_password_file(flags.password_file, "--source-password-file")
        elif password is None and (given := os.environ.get(PASSWORD_VARIABLE)):
            password = read_password(os.fsencode(given), PASSWORD_VARIABLE)
        if flags.user is not None and password is None:
            raise UsageError(f"--source-user needs --source-password-file FILE or {PASSWORD_VARIABLE}")
        if flags.tls_key is not None and flags.tls_cert is None:
            raise UsageError("--source-tls-key is of no use without --source-tls-cert")
        has_tls = named.tls is not None or flags.tls_ca is not None or flags.tls_cert is not None
        credentials = make_credentials(flags.user or named.username, password)
        return cls(named.addresses[0], credentials, _context(flags) if has_tls else None)

    def with_tls(self) -> Login:
        """Return a copy with TLS enabled, for a source that turned out to require it."""
        return replace(self, tls=_context(Flags()))


def _context(flags: Flags) -> SSLContext:
    """Build the source's TLS context. Unset `--source-tls-*` flags default to `--tls-*` and system CAs."""
    from balsadb.util import tls  # ssl takes a while to import

    ours = from_environment() or Tls()
    context = tls.calling_context()
    if flags.tls_ca is not None:
        tls.trust(context, flags.tls_ca, "--source-tls-ca")
    else:
        for ca in {tls.SYSTEM, ours.ca}:
            tls.trust(context, ca, "--tls-ca")
    if flags.tls_cert is not None:
        key = flags.tls_key or flags.tls_cert
        tls.show(context, flags.tls_cert, key, "--source-tls-cert", "--source-tls-key")
    elif ours.cert is not None:
        tls.show(context, ours.cert, ours.key or ours.cert, "--tls-cert", "--tls-key")
    return context
