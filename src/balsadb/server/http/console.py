"""The dashboard's commands: login, and Redis commands over HTTP.

    GET  /session    the logged-in user, its databases, the one to open on, and what the dashboard may do
    POST /login      {"user": ..., "password": ...}; sets a cookie
    POST /logout
    GET  /commands   the list of commands, for completion
    GET  /backup     a file for `balsadb restore`
    POST /commands   {"database": 0, "commands": [["GET", "k"]]}, with one character per byte; the response is
                     the replies in RESP
    POST /line       {"text": "GET k", "database": 0, "transaction": ""}: a typed line; see `command_line.py`

Two defenses keep other sites from reaching the data through a visitor's browser. Against CSRF, a POST must be
JSON and carry a header that only a same-origin page can send. Against DNS rebinding, a node without a
password accepts only its own host names and IP addresses in the Host header.
"""

from __future__ import annotations

import asyncio
import ipaddress
import secrets
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Annotated, Final
from urllib.parse import urlsplit

import msgspec
from aiohttp import web

from balsadb.kv.apply.permissions import SESSION_COMMANDS, Permissions
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import no_permission
from balsadb.protocol.reply import ErrorReply
from balsadb.server.auth.accounts import Identity
from balsadb.server.auth.dashboard_sessions import SESSION_SECONDS, Sessions
from balsadb.server.auth.passwords import DEFAULT
from balsadb.server.clients.net import in_process
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.http.access import NO_CREDENTIALS, Access, refuse
from balsadb.server.http.command_line import CommandLine, Line

OWN_HEADER: Final = "X-BalsaDB"
"""CSRF defense: only a same-origin script can send this header."""
LOGIN_BYTES_MAX: Final = 4 * 1024
COMMANDS_BYTES_MAX: Final = 2 * 1024 * 1024
"""Maximum size of a request's JSON body."""
COMMANDS_MAX: Final = 1_000
"""Maximum number of commands in a request."""
LISTEN_SECONDS_MAX: Final = 10
SCAN_FROM_BYTES_MAX: Final = 256
BODY_SECONDS_MAX: Final = 30.0
"""Timeout for receiving a request body."""

_READER: Final = b"of the dashboard"
_READING: Final = Permissions(
    _READER,
    b"+@read +raft|status +raft|members +raft|backup +info +client|list +config|get +select +ping +echo "
    b"+command +acl|whoami +time +memory|help +role".split(),
    (b"~*",),
    (b"*",),
)
"""The permissions of a read-only dashboard."""
_MEMBER_CHANGES: Final = (
    b"RAFT ADD id peers clients".split(),
    b"RAFT REPLACE old id peers clients".split(),
    b"RAFT REMOVE id".split(),
)

_HEADERS: Final = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}


class _Login(msgspec.Struct, forbid_unknown_fields=True):
    user: str
    password: str


class _Batch(msgspec.Struct, forbid_unknown_fields=True):
    commands: list[list[str]]
    database: int = 0
    listen_seconds: Annotated[float, msgspec.Meta(ge=0, le=LISTEN_SECONDS_MAX)] = 0
    """How long to collect the output of a streaming command such as MONITOR."""
    scan_from: Annotated[str, msgspec.Meta(max_length=SCAN_FROM_BYTES_MAX)] = ""
    """The key at which the first command, a SCAN, begins, so that the page can skip a big branch."""


class Console:
    """Serves the dashboard's login and command endpoints on one node."""

    def __init__(
        self,
        registry: ClientRegistry,
        access: Access,
        own_names: Collection[str],
        *,
        reads_only: bool = False,
    ) -> None:
        """`own_names` are the host names accepted in the Host header; IP addresses are always accepted."""
        self._registry = registry
        self._access = access
        self._own_names = {"localhost", *map(str.lower, own_names)}
        self._reads_only = reads_only
        self._sessions = Sessions(
            asyncio.get_running_loop().time,
            lambda user: () if access.logins is None else access.logins.accounts.passwords(user),
        )
        # Browsers send a host's cookies to all of its ports, so each node needs its own cookie name.
        self._cookie = f"balsadb-{secrets.token_hex(4)}"
        self._command_line = CommandLine(registry, self._refuse)
        self._words = msgspec.json.encode(_describe_commands())

    def add_routes(self, router: web.UrlDispatcher) -> None:
        """Register the console's endpoints."""
        router.add_get("/session", self._tell_session, allow_head=False)
        router.add_post("/login", self._log_in)
        router.add_post("/logout", self._log_out)
        router.add_get("/commands", self._list_commands, allow_head=False)
        router.add_post("/commands", self._run)
        router.add_post("/line", self._run_line)

    # --------------------------------------------------------------- authentication

    def find_user(self, request: web.Request) -> Identity | None:
        """Return the user who sent a request; None if it needs a login and has no valid session cookie."""
        logins = self._access.logins
        if logins is None or not self._access.asks:
            return DEFAULT, 0
        who = self._sessions.find(request.cookies.get(self._cookie, ""))
        return None if who is None or logins.accounts.identify(who[0]) != who else who

    def refuse_foreign(self, request: web.Request) -> str | None:
        """Return why a request is rejected as cross-origin or untrusted, or None if it is accepted."""
        site, origin = request.headers.get("Sec-Fetch-Site"), request.headers.get("Origin")
        # Avoid `request.host`: if the Host header is missing, older versions of aiohttp make a DNS lookup,
        # which blocks the event loop.
        host = request.headers.get("Host", "")
        if site is not None:
            if site != "same-origin":
                return "this is for the dashboard's own page"
        elif origin is not None and origin.partition("://")[2] != host:
            return "this is for the dashboard's own page; a proxy has to leave the Host header as it is"
        if not self._access.asks and not self._is_own(host):
            return "without a password this node answers only to its address or its own name"
        if not self._access.trusts(request):
            return "commands need a password (--password-file) or a certificate (--tls-ca) here"
        return None

    def judge_download(
        self, request: web.Request, argv: Sequence[bytes]
    ) -> web.Response | Callable[[], ErrorReply | None]:
        """Return the response that rejects a download, or a function that rechecks the ACLs for `argv`.

        A download starts from a link, which can't send the CSRF header `OWN_HEADER`. Instead the browser must
        send the session cookie or, if the node has no password, the Sec-Fetch-Site header.
        """
        reason = self.refuse_foreign(request)
        if reason is None and not self._access.asks and "Sec-Fetch-Site" not in request.headers:
            reason = "this browser does not say where the link stands; use balsadb backup"
        if reason is not None:
            return web.Response(text=reason, status=403)
        who, logins = self.find_user(request), self._access.logins
        if who is None:
            return refuse(NO_CREDENTIALS, {})
        judge = (lambda: None) if logins is None else partial(logins.accounts.refuse, who, argv)
        refusal = judge()
        return judge if refusal is None else refuse(refusal, {})

    def _is_own(self, host: str) -> bool:
        try:
            name = urlsplit(f"//{host}").hostname or ""
            if name in self._own_names:
                return True
            ipaddress.ip_address(name)
        except ValueError:
            return False
        return True

    # -------------------------------------------------------------------- answers

    async def _tell_session(self, request: web.Request) -> web.Response:
        who, foreign = self.find_user(request), self._registry.replica.view.shards.foreign
        databases = self._databases(who)
        told = {
            "database": min(databases, key=lambda number: foreign >> number & 1, default=0),
            "databases": databases,
            "user": None if who is None else who[0].decode(errors="replace"),
            "login": self._access.asks,
            "reads_only": self._reads_only,
            "member_changes": [] if who is None else self._member_changes(who),
            "problem": self.refuse_foreign(request),
        }
        return _json(msgspec.json.encode(told))

    def _databases(self, who: Identity | None) -> list[int]:
        """Return the databases that a user may use."""
        logins = self._access.logins
        return [
            number
            for number in range(DATABASES)
            if who is None or logins is None or logins.accounts.may_enter(who, number)
        ]

    def _member_changes(self, who: Identity) -> list[str]:
        """Return the membership changes that the dashboard offers to this user."""
        logins = self._access.logins
        return [
            argv[1].decode()
            for argv in (() if self._reads_only else _MEMBER_CHANGES)
            if logins is None or logins.accounts.refuse(who, argv) is None
        ]

    async def _log_in(self, request: web.Request) -> web.Response:
        asked = await self._read(request, _Login, LOGIN_BYTES_MAX)
        if isinstance(asked, web.Response):
            return asked
        logins = self._access.logins
        if logins is None or not self._access.asks:
            return web.Response(text="no password is needed", status=400)
        user, password = (word.encode(errors="surrogateescape") for word in (asked.user, asked.password))
        who = await logins.check(request.remote or "", user or DEFAULT, password)
        if isinstance(who, ErrorReply):
            return refuse(who, {})
        self._sessions.end(request.cookies.get(self._cookie, ""))
        response = web.Response(status=204, headers=_HEADERS)
        response.set_cookie(
            self._cookie,
            self._sessions.begin(who),
            max_age=SESSION_SECONDS,
            httponly=True,
            samesite="Strict",
            secure=request.secure,
        )
        return response

    async def _log_out(self, request: web.Request) -> web.Response:
        asked = await self._read(request, dict[str, str], LOGIN_BYTES_MAX)
        if isinstance(asked, web.Response):
            return asked
        self._sessions.end(request.cookies.get(self._cookie, ""))
        response = web.Response(status=204, headers=_HEADERS)
        # Expire the cookie with `set_cookie`: in aiohttp 3.9, `del_cookie` can't set SameSite, HttpOnly or
        # Secure.
        response.set_cookie(
            self._cookie, "", max_age=0, httponly=True, samesite="Strict", secure=request.secure
        )
        return response

    async def _list_commands(self, request: web.Request) -> web.Response:
        return _json(self._words)

    async def _run(self, request: web.Request) -> web.Response:
        found = await self._read_commands(request, _Batch)
        if isinstance(found, web.Response):
            return found
        who, asked = found
        if not 0 < len(asked.commands) <= COMMANDS_MAX or not all(asked.commands):
            return web.Response(text=f"send 1 to {COMMANDS_MAX} commands", status=400)
        try:
            commands = [[word.encode("latin-1") for word in command] for command in asked.commands]
            scan_from = asked.scan_from.encode("latin-1")
        except UnicodeEncodeError:
            return web.Response(text="each character stands for one byte", status=400)
        if scan_from and (len(commands[0]) < 2 or commands[0][0] != b"SCAN"):
            return web.Response(text="scan_from is for SCAN", status=400)
        if not 0 <= asked.database < DATABASES:
            return web.Response(text="there is no such database", status=400)
        if (refusal := self._refuse(who, asked.database, commands)) is not None:
            return refuse(refusal, {})
        if scan_from and (refusal := self._seek(who, asked.database, commands[0], scan_from)) is not None:
            return refuse(refusal, {})
        client = in_process.InProcessClient(self._registry, who, _ends(request), asked.database)
        return await _respond(
            client.run(commands, lambda: request.transport is None, listen_seconds=asked.listen_seconds)
        )

    async def _run_line(self, request: web.Request) -> web.Response:
        found = await self._read_commands(request, Line)
        if isinstance(found, web.Response):
            return found
        who, line = found
        return await _respond(
            self._command_line.run(who, _ends(request), line, lambda: request.transport is None)
        )

    async def _read_commands[T](
        self, request: web.Request, kind: type[T]
    ) -> tuple[Identity, T] | web.Response:
        """Return the user and the body of a request that runs commands, or an error response."""
        if self.find_user(request) is None:
            return refuse(NO_CREDENTIALS, {})  # check the login before parsing the body, which may be large
        asked = await self._read(request, kind, COMMANDS_BYTES_MAX)
        if isinstance(asked, web.Response):
            return asked
        who = self.find_user(request)  # again, since the body may have taken long
        return refuse(NO_CREDENTIALS, {}) if who is None else (who, asked)

    def _seek(self, who: Identity, database: int, scan: list[bytes], key: bytes) -> ErrorReply | None:
        """Give a SCAN the cursor that begins at `key`, if the user may run it; return any error."""
        logins = self._access.logins
        if logins is not None and (refusal := logins.accounts.refuse(who, scan, database)) is not None:
            return refusal
        scan[1] = b"%d" % self._registry.scan_cursor(key)
        return None

    def _refuse(self, who: Identity, database: int, commands: list[list[bytes]]) -> ErrorReply | None:
        """Check the SELECT permission and read-only mode before any command runs; return any error."""
        logins = self._access.logins
        if database and logins is not None:
            select = [b"SELECT", b"%d" % database]
            if (refusal := logins.accounts.refuse(who, select)) is not None:
                return refusal
        refusals = map(_refuse_change, commands if self._reads_only else ())
        return next((refusal for refusal in refusals if refusal is not None), None)

    async def _read[T](self, request: web.Request, kind: type[T], size_max: int) -> T | web.Response:
        """Return the decoded JSON body of a same-origin request, or an error response."""
        if OWN_HEADER not in request.headers or request.content_type != "application/json":
            return web.Response(text=f"send JSON, with a header {OWN_HEADER}", status=403)
        if (reason := self.refuse_foreign(request)) is not None:
            return web.Response(text=reason, status=403)
        body = bytearray()
        try:
            async with asyncio.timeout(BODY_SECONDS_MAX):
                async for piece in request.content.iter_any():
                    body += piece
                    if len(body) > size_max:
                        return web.Response(text=f"more than {size_max} bytes", status=413)
        except TimeoutError:
            return web.Response(text="the request did not come in time", status=408)
        try:
            return msgspec.json.decode(bytes(body), type=kind)
        except msgspec.MsgspecError as error:
            return web.Response(text=str(error), status=400)


def _refuse_change(argv: list[bytes]) -> ErrorReply | None:
    """Return an error reply if a read-only dashboard may not run the command, else None."""
    name = b"|".join(argv[:2]).upper()
    # SLOWLOG and LATENCY need only the ACL permission for CONFIG GET, which a read-only dashboard has. So
    # refuse their RESET subcommands explicitly.
    if name in (b"SLOWLOG|RESET", b"LATENCY|RESET"):
        return no_permission(_READER, name)
    if argv and argv[0].upper() in SESSION_COMMANDS:  # they need no permission, and ONCE can wrap a write
        return no_permission(_READER, argv[0].upper())
    return _READING.refuse(argv, 0)


def _json(body: bytes) -> web.Response:
    return web.Response(body=body, headers={**_HEADERS, "Content-Type": "application/json"})


async def _respond(running: Awaitable[bytes]) -> web.Response:
    """Wait for the replies of commands, and return the response."""
    try:
        replies = await running
    except in_process.TooLong:
        return web.Response(text="the answer is too long: ask for parts of it", status=413)
    except TimeoutError:
        return web.Response(text="no answer came in time; the commands may still run", status=504)
    return web.Response(body=replies, headers={**_HEADERS, "Content-Type": "application/octet-stream"})


def _ends(request: web.Request) -> tuple[in_process.Endpoint, in_process.Endpoint]:
    return _end(request, "peername"), _end(request, "sockname")


def _end(request: web.Request, which: str) -> in_process.Endpoint:
    """Return the local or remote address of a request's connection."""
    found = None if request.transport is None else request.transport.get_extra_info(which)
    return (str(found[0]), int(found[1])) if isinstance(found, tuple) else ("", 0)


def _describe_commands() -> list[tuple[str, str, str, list[tuple[str, str]]]]:
    """Return each command's name, syntax and summary, and the names and summaries of its subcommands."""
    return [
        (
            command.name.decode(),
            command.syntax.decode(),
            command.summary.decode(),
            [(sub.name.decode(), sub.summary.decode()) for sub in command.subcommands],
        )
        for command in COMMANDS.values()
        if not command.is_internal
    ]
