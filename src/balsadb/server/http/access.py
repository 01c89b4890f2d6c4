"""Access control for the HTTP endpoints that expose data: backups and the dashboard's commands."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from aiohttp import web

from balsadb.protocol.reply import ErrorReply
from balsadb.server.auth.logins import Logins
from balsadb.server.auth.passwords import DEFAULT

NO_CREDENTIALS: Final = ErrorReply(b"NOAUTH Authentication required.")


class Access:
    """The access rules of one HTTP port."""

    def __init__(self, logins: Logins | None, is_open: bool, needs_certificate: bool) -> None:
        """`logins` checks passwords; if it is None, no password is needed.

        `is_open` means that the port is on loopback or was opened with `--insecure`. Otherwise a caller needs
        a login or a client certificate, because backups and commands expose the whole database. Whatever the
        client port requires, the HTTP port requires too.
        """
        self.logins = logins
        self._open = is_open
        self._needs_certificate = needs_certificate

    @property
    def asks(self) -> bool:
        """Tell whether clients have to log in."""
        return self.logins is not None and not self.logins.accounts.open

    def trusts(self, request: web.Request) -> bool:
        """Tell whether the caller may have data, assuming that any required password was checked."""
        return _has_certificate(request) or (not self._needs_certificate and (self._open or self.asks))

    async def log_in(self, request: web.Request, argv: Sequence[bytes]) -> Callable[[], ErrorReply | None]:
        """Authenticate the caller, and return a permission check for `argv` that can be repeated later.

        The check returns an error reply, or None if the command is allowed.
        """
        logins = self.logins
        if logins is None or not self.asks:
            return lambda: None
        credentials = _credentials(request.headers.get("Authorization", ""))
        if credentials is None:
            return lambda: NO_CREDENTIALS
        who = await logins.check(request.remote or "", *credentials)
        if isinstance(who, ErrorReply):
            return lambda: who
        return partial(logins.accounts.refuse, who, argv)


BASIC: Final = {"WWW-Authenticate": 'Basic realm="balsadb"'}


def refuse(refusal: ErrorReply, challenge: Mapping[str, str] = BASIC) -> web.Response:
    """Turn an error reply into an HTTP response; `challenge` holds the headers sent with a 401."""
    text = refusal.text.decode(errors="replace")
    if text.startswith(("NOAUTH", "WRONGPASS")):
        return web.Response(text=text, status=401, headers=challenge)
    return web.Response(text=text, status=403 if text.startswith("NOPERM") else 503)


def _has_certificate(request: web.Request) -> bool:
    """Tell whether the caller presented a client certificate."""
    return request.transport is not None and bool(request.transport.get_extra_info("peercert"))


def _credentials(header: str) -> tuple[bytes, bytes] | None:
    """Parse Basic credentials, or a bearer token as the password of `default`; None if there are none."""
    scheme, _, value = header.partition(" ")
    match scheme.lower():
        case "bearer":
            return DEFAULT, value.strip().encode(errors="surrogateescape")
        case "basic":
            try:
                user, colon, password = base64.b64decode(value.strip(), validate=True).partition(b":")
            except binascii.Error, ValueError:
                return None
            return (user or DEFAULT, password) if colon else None
    return None
