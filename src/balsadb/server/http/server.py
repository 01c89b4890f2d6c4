"""The HTTP port: health checks, metrics, backups and the dashboard.

`/livez` answers 200 as long as the event loop runs. `/readyz` answers 200 when this node can serve, and
otherwise 503 with the reason. `/metrics` is for Prometheus, `/status` is JSON, and `/` is the dashboard,
which gets its updates from `/events`. `POST /backup` streams a snapshot, for `balsadb backup`. The endpoints
through which the dashboard runs commands are in `console.py`.

If clients need a password, so do `/backup` and the dashboard's commands. The other endpoints never need one:
they show metrics and server addresses but no keys, values or clients, and load balancers and Prometheus must
reach them.

Everything else is 404. aiohttp takes a quarter of a second to import, so only a server imports this module.
"""

from __future__ import annotations

import asyncio
import errno
import os
import time
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Final

import msgspec
from aiohttp import web

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.protocol.reply import ErrorReply
from balsadb.server.backup.taking import Backups, Unavailable
from balsadb.server.http.access import Access
from balsadb.server.http.access import refuse as refuse_caller
from balsadb.server.http.console import Console
from balsadb.server.http.events import Events
from balsadb.server.http.page import Page
from balsadb.server.runtime.disk_budget import READER_SECONDS_MAX
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.metrics import CONTENT_TYPE, Metrics
from balsadb.server.status.survey import Survey
from balsadb.server.tls.certificates import Certificates
from balsadb.server.tls.listener import TlsListener
from balsadb.util.address import format_address
from balsadb.util.validity import EXPIRED

BODY_BYTES_MAX: Final = 1024
"""Maximum size of a request body. The console's endpoints apply their own limits."""
LINE_BYTES_MAX: Final = 2048
"""Longest request line and longest header."""
KEEPALIVE_S: Final = 15.0
"""How long an idle connection stays open after a response."""
SHUTDOWN_S: Final = 1.0
"""How long shutdown waits for responses in progress."""
STALLED_S: Final = 30.0
"""A client that reads nothing of its response for this long is disconnected."""
SLOWEST_BYTES_A_SECOND: Final = 256 * 1024
"""A backup, which pins RocksDB's files, may wait for its client for `READER_SECONDS_MAX` in all, plus one
second for each of this many bytes that it has sent."""
BACKLOG: Final = 64
"""The listen backlog of the HTTP port."""

type Readiness = Callable[[], str | None]
"""Returns None if the node can serve, otherwise the reason why it can't."""

_READY: Final[web.AppKey[Readiness]] = web.AppKey("ready")
_BACKUPS: Final[web.AppKey[Backups]] = web.AppKey("backups")
_INTROSPECTION: Final[web.AppKey[Introspection]] = web.AppKey("introspection")
_METRICS: Final[web.AppKey[Metrics]] = web.AppKey("metrics")
_EVENTS: Final[web.AppKey[Events]] = web.AppKey("events")
_ACCESS: Final[web.AppKey[Access]] = web.AppKey("access")
_CONSOLE: Final[web.AppKey[Console]] = web.AppKey("console")
_PAGE: Final[web.AppKey[Page]] = web.AppKey("page")

BACKUP: Final = (b"RAFT", b"BACKUP")
"""The command whose ACL permission a user needs to fetch a backup."""

_NO_CACHE_HEADERS: Final = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}


def create_app(
    ready: Readiness,
    backups: Backups | None = None,
    introspection: Introspection | None = None,
    access: Access | None = None,
    console: Console | None = None,
    survey: Survey | None = None,
) -> web.Application:
    """Return the application.

    `ready` is called for every request to /readyz, `backups` provides snapshots, `introspection` the metrics.
    `access` says who may have a backup; without it every caller may. `console` runs the dashboard's commands,
    `survey` gets it the figures of the other members, and the health of all shards.
    """
    app = web.Application(client_max_size=BODY_BYTES_MAX)
    app[_READY] = ready
    app[_ACCESS] = access or Access(None, is_open=True, needs_certificate=False)
    app.router.add_get("/livez", _live)
    app.router.add_get("/readyz", _ready)
    if backups is not None:
        app[_BACKUPS] = backups
        app.router.add_post("/backup", _backup)
    if introspection is not None:
        _add_monitoring(app, introspection, Events(introspection, survey))
    if console is None:
        app.router.add_get("/session", _no_session, allow_head=False)
    else:
        app[_CONSOLE] = console
        console.add_routes(app.router)
        if backups is not None:
            app.router.add_get("/backup", _download, allow_head=False)
    app.router.add_route("*", "/{anything:.*}", _not_found)
    return app


def _add_monitoring(app: web.Application, introspection: Introspection, events: Events) -> None:
    app[_INTROSPECTION], app[_METRICS], app[_PAGE] = introspection, Metrics(introspection), Page()
    app[_EVENTS] = events
    for path in app[_PAGE].files:
        app.router.add_get(path, _dashboard)
    app.router.add_get("/events", _follow, allow_head=False)
    app.router.add_get("/metrics", _metrics)
    app.router.add_get("/status", _status)
    app.on_shutdown.append(lambda _: events.stop())


class _Site(web.BaseSite):
    """A listening socket with a bound on its connections."""

    def __init__(
        self,
        runner: web.AppRunner,
        host: str,
        port: int,
        connections_max: int,
        certificates: Certificates | None,
    ) -> None:
        super().__init__(runner, backlog=BACKLOG)
        self._ready = runner.app[_READY]
        self._certificates = certificates
        self._tls_listener: TlsListener | None = None
        self._host, self._port = host, port
        self._connections_max = connections_max

    @property
    def name(self) -> str:
        """The listening address."""
        return format_address(self._host, self._port)

    async def start(self) -> None:
        """Listen."""
        await super().start()
        loop = asyncio.get_running_loop()
        if self._certificates is None:
            self._server = await loop.create_server(
                self._accept, self._host, self._port, backlog=self._backlog
            )
            return
        self._tls_listener = TlsListener(
            self._certificates,
            self._accept,
            lambda: self._connections_max,
            lambda why: event_log.say("tls-refused", "warning", port="http", message=why),
            self._answer_plain,
        )
        await self._tls_listener.start(self._host, self._port, self._backlog)

    async def stop(self) -> None:
        """Stop listening."""
        if self._tls_listener is not None:
            self._tls_listener.close()
        await super().stop()

    def _answer_plain(self, request: bytes) -> bytes:
        """Answer a request without TLS. Health checks get their status, which is no secret."""
        path = request.partition(b" ")[2].partition(b" ")[0].partition(b"?")[0]
        status, text = b"400 Bad Request", b"this port speaks TLS: use https"
        if path == b"/livez":
            status, text = b"200 OK", b"ok"
        elif path == b"/readyz":
            reason = self._ready()
            status, text = (
                (b"200 OK", b"ready") if reason is None else (b"503 Service Unavailable", b"not ready")
            )
            if reason is not None and EXPIRED in reason:  # then nobody may be able to ask with TLS
                text = reason.encode()
        return b"HTTP/1.1 %b\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b" % (status, len(text), text)

    def _accept(self) -> web.RequestHandler:
        """Accept a connection, evicting the oldest at the limit so that health checks always get through."""
        server = self._runner.server
        assert server is not None
        for one in server.connections[: len(server.connections) - self._connections_max + 1]:
            transport = one.transport
            one.force_close()
            if transport is not None:
                transport.abort()  # close() waits forever for a client that does not read
        return server()


async def start(
    app: web.Application,
    host: str,
    port: int,
    connections_max: int = 32,
    certificates: Certificates | None = None,
) -> web.AppRunner:
    """Listen on `host:port`, with TLS if `certificates` is given. Port 0 picks a free port.

    Beyond `connections_max` connections the oldest is closed. Raises UsageError if the address can't be
    bound.
    """
    runner = web.AppRunner(
        app,
        access_log=None,
        handle_signals=False,
        keepalive_timeout=KEEPALIVE_S,
        max_line_size=LINE_BYTES_MAX,
        max_field_size=LINE_BYTES_MAX,
        shutdown_timeout=SHUTDOWN_S,
        auto_decompress=False,  # prevents decompression bombs (case 45 in docs/architecture/bad-inputs.md)
    )
    await runner.setup()
    try:
        await _Site(runner, host, port, connections_max, certificates).start()
    except (OSError, OverflowError, UnicodeError) as error:
        await runner.cleanup()
        raise UsageError(_refusal(host, port, error)) from error
    return runner


async def stop(runner: web.AppRunner) -> None:
    """Stop listening and close all connections."""
    await runner.cleanup()


def _refusal(host: str, port: int, error: Exception) -> str:
    address = format_address(host, port)
    if isinstance(error, OSError) and error.errno == errno.EADDRINUSE:
        return f"the HTTP address {address} is already in use; stop what listens there or choose another one"
    reason = str(error)
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        reason = os.strerror(error.errno)
    return f"can't listen for HTTP on {address}: {reason}"


async def _live(request: web.Request) -> web.Response:
    return web.Response(text="ok")


async def _ready(request: web.Request) -> web.Response:
    reason = request.app[_READY]()
    return web.Response(text="ready") if reason is None else web.Response(text=reason, status=503)


async def _backup(request: web.Request) -> web.StreamResponse:
    if "Origin" in request.headers:
        # Reject browsers, which send Origin with every POST. Otherwise a malicious web page could request a
        # backup through its visitor's browser.
        return web.Response(text="backups are not given to browsers", status=403)
    access = request.app[_ACCESS]
    refuse = await access.log_in(request, BACKUP)
    if (refusal := refuse()) is not None:
        return refuse_caller(refusal)
    if not access.trusts(request):
        reason = "at this port, backups go only to those who show a certificate (--tls-cert, --tls-ca)"
        return web.Response(text=reason, status=403)
    return await _send(request, request.app[_BACKUPS].stream(request.query.get("shard", "")), refuse, {})


async def _download(request: web.Request) -> web.StreamResponse:
    """Stream a backup file to a dashboard user (GET /backup)."""
    refuse = request.app[_CONSOLE].judge_download(request, BACKUP)
    if isinstance(refuse, web.Response):
        return refuse
    name = time.strftime("balsadb-%Y%m%dT%H%M%SZ.balsa", time.gmtime())
    headers = {"Content-Disposition": f'attachment; filename="{name}"', **_NO_CACHE_HEADERS}
    return await _send(request, request.app[_BACKUPS].file(), refuse, headers)


async def _send(
    request: web.Request,
    stream: AsyncGenerator[bytes],
    refuse: Callable[[], ErrorReply | None],
    headers: Mapping[str, str],
) -> web.StreamResponse:
    """Stream a backup. `refuse` is called before each chunk, so a revoked permission ends the download."""
    try:
        try:
            piece = await anext(stream)
        except Unavailable as error:
            return web.Response(text=str(error), status=503)
        # Check the caller's permission again: it may have been revoked while the backup's checkpoint was
        # written, which can take a minute.
        if (refusal := refuse()) is not None:
            return refuse_caller(refusal)
        response = web.StreamResponse(headers={"Content-Type": "application/octet-stream", **headers})
        await response.prepare(request)
        try:
            seconds_left = READER_SECONDS_MAX - await _write(response, piece)
            async for piece in stream:
                if refuse() is not None:
                    raise Unavailable("the permission was revoked")
                seconds_left += len(piece) / SLOWEST_BYTES_A_SECOND - await _write(response, piece)
                if seconds_left < 0:
                    why = "a backup was ended, because its client read too slowly"
                    event_log.say("reader-closed", "warning", remote=request.remote, message=why)
                    raise Unavailable(why)
            await response.write_eof()
        except Unavailable, OSError, TimeoutError:
            # A partial snapshot is useless; aborting lets the client see that the response is truncated.
            if request.transport is not None:
                request.transport.abort()
        return response
    finally:
        await stream.aclose()


async def _metrics(request: web.Request) -> web.Response:
    headers = {**_NO_CACHE_HEADERS, "Content-Type": CONTENT_TYPE}
    return web.Response(body=request.app[_METRICS].text(), headers=headers)


async def _status(request: web.Request) -> web.Response:
    body = msgspec.json.encode(request.app[_INTROSPECTION].status())
    headers = {**_NO_CACHE_HEADERS, "Content-Type": "application/json"}
    return web.Response(body=msgspec.json.format(body, indent=2) + b"\n", headers=headers)


async def _dashboard(request: web.Request) -> web.Response:
    body, headers = request.app[_PAGE].files[request.path]
    return web.Response(body=body, headers=headers)


async def _no_session(request: web.Request) -> web.Response:
    return web.json_response({"problem": "this dashboard takes no commands"})


async def _follow(request: web.Request) -> web.StreamResponse:
    return await request.app[_EVENTS].follow(request)


async def _write(response: web.StreamResponse, piece: bytes) -> float:
    """Send a piece of a response, and return the seconds that this took."""
    began = time.monotonic()
    async with asyncio.timeout(STALLED_S):
        await response.write(piece)
    return time.monotonic() - began


async def _not_found(request: web.Request) -> web.Response:
    return web.Response(text="not found", status=404)
