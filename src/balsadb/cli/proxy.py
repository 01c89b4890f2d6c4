"""The command `balsadb proxy` and its flags. The package `balsadb.proxy` does the work."""

from __future__ import annotations

from math import inf
from typing import Annotated

import typer

from balsadb.cli.flags import Servers, talks
from balsadb.client.config.resolution import find_target
from balsadb.client.config.tls import from_environment
from balsadb.errors import UsageError


@talks
def proxy(
    servers: Servers = None,
    listen: Annotated[
        str,
        typer.Option(
            metavar="HOST:PORT|PATH",
            envvar="BALSADB_PROXY_LISTEN",
            help="Where programs connect: a TCP address, or the path of a Unix socket.",
        ),
    ] = "127.0.0.1:6379",
    http_listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            envvar="BALSADB_PROXY_HTTP_LISTEN",
            help="Serve /livez, /readyz and /metrics here.",
        ),
    ] = None,
    timeout: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS",
            envvar="BALSADB_PROXY_TIMEOUT",
            min=0.01,
            help="Fail a command after this long in an outage. By default it waits until its client leaves.",
        ),
    ] = None,
    max_clients: Annotated[
        int,
        typer.Option(
            metavar="COUNT", envvar="BALSADB_PROXY_MAX_CLIENTS", min=1, help="Most clients at once."
        ),
    ] = 10_000,
    insecure: Annotated[
        bool,
        typer.Option(
            "--insecure",
            envvar="BALSADB_PROXY_INSECURE",
            help="Trust whoever connects: listen beyond loopback without a password, and lend --tls-cert.",
        ),
    ] = False,
    for_workers: Annotated[
        bool,
        typer.Option(
            "--for-workers",
            envvar="BALSADB_PROXY_FOR_WORKERS",
            help="Let every client's writes wait for room on full disks, and ignore --timeout.",
        ),
    ] = False,
    resend_guard: Annotated[
        bool,
        typer.Option(
            "--resend-guard/--no-resend-guard",
            envvar="BALSADB_PROXY_RESEND_GUARD",
            help="Refuse a new connection's first write if a client has just given up on the same one.",
        ),
    ] = True,
) -> None:
    """Give any Redis client failover and exactly-once writes.

    Run it on each machine of your program, and point the program at it. It stores nothing, and passes each
    client's password on to the cluster.

    \b
    balsadb proxy --servers db1:7001,db2:7001,db3:7001
    balsadb proxy --servers db1:7001 --listen /run/balsadb-proxy/redis.sock
    """
    from balsadb.proxy.config import ProxyConfig
    from balsadb.proxy.process import run

    target = find_target(servers)
    if target.password is not None or target.database:
        raise UsageError(
            "--servers: each client of a proxy sends its own password and database; leave them out"
        )
    tls = from_environment() or target.tls is not None
    run(
        ProxyConfig(
            target.addresses,
            listen,
            http_listen,
            tls,
            timeout or inf,
            max_clients,
            insecure,
            for_workers,
            resend_guard,
        )
    )
