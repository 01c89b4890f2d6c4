"""Who may have more of the HTTP port than figures: backups, and what the dashboard's commands show."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from aiohttp import web

from balsadb.kv.protocol.reply import ErrorReply
from balsadb.server.auth.logins import Logins
from balsadb.server.auth.passwords import DEFAULT

NO_CREDENTIALS: Final = ErrorReply(b"NOAUTH Authentication required.")


class Access:
    """The rules of one HTTP port."""

    def __init__(self, logins: Logins | None, is_open: bool, needs_certificate: bool) -> None:
        """`logins` checks passwords; without it none is needed.

        Unless the port `is_open`, a log-in or a certificate is needed, since it is about the whole database;
        where clients need both, both are.
        """
        self.logins = logins
        self._open = is_open
        self._needs_certificate = needs_certificate

    @property
    def asks(self) -> bool:
        """Tell whether clients have to log in."""
        return self.logins is not None and not self.logins.accounts.open

    def knows(self, request: web.Request) -> bool:
        """Tell whether a sender may have data, provided that it has logged in where that is needed."""
        return self._open or _is_certain(request) or (self.asks and not self._needs_certificate)

    def trusts(self, request: web.Request) -> bool:
        """Tell whether a sender may also change data, on the same condition.

        Where a certificate is all that clients have to show, being on this machine is not enough.
        """
        if self._needs_certificate and not self.asks:
            return _is_certain(request)
        return self.knows(request)

    async def log_in(self, request: web.Request, argv: Sequence[bytes]) -> Callable[[], ErrorReply | None]:
        """Return what tells at any moment why the sender may not do what `argv` calls it, or None: may."""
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
    """Answer a refused caller as a client would be; `challenge` are headers that say how to log in."""
    text = refusal.text.decode(errors="replace")
    if text.startswith(("NOAUTH", "WRONGPASS")):
        return web.Response(text=text, status=401, headers=challenge)
    return web.Response(text=text, status=403 if text.startswith("NOPERM") else 503)


def _is_certain(request: web.Request) -> bool:
    """Tell whether a sender has shown a certificate."""
    return request.transport is not None and bool(request.transport.get_extra_info("peercert"))


def _credentials(header: str) -> tuple[bytes, bytes] | None:
    """Read a user and a password, or a password alone as a bearer's token; None: there are none."""
    scheme, _, value = header.partition(" ")
    match scheme.lower():
        case "bearer":
            return DEFAULT, value.strip().encode(errors="surrogateescape")
        case "basic":
            try:
                user, colon, password = base64.b64decode(value.strip(), validate=True).partition(b":")
            except (binascii.Error, ValueError):
                return None
            return (user or DEFAULT, password) if colon else None
    return None
