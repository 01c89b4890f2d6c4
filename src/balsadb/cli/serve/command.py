"""The command `balsadb serve` and its flags. `run.py` does the work."""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.flags import Certs


def serve(
    id: Annotated[
        int | None, typer.Option(metavar="ID", envvar="BALSADB_ID", help="This node's id, 1 or greater.")
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            metavar="HOST",
            envvar="BALSADB_NAME",
            help="This node's host name. It gets its id from the cluster; instead of --id.",
        ),
    ] = None,
    peers: Annotated[
        str | None,
        typer.Option(
            metavar="HOST,HOST,...",
            envvar="BALSADB_PEERS",
            help="With --name: the names of all nodes; instead of --cluster and --join.",
        ),
    ] = None,
    rejoin_after: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            envvar="BALSADB_REJOIN_AFTER",
            help="Join again if still running this long after a removal: 30s, 5m.  [default: never]",
        ),
    ] = None,
    data_dir: Annotated[
        str | None, typer.Option(metavar="DIR", envvar="BALSADB_DATA_DIR", help="Where its data is.")
    ] = None,
    listen: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", envvar="BALSADB_LISTEN", help="Where clients connect.")
    ] = None,
    peer_listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            envvar="BALSADB_PEER_LISTEN",
            help="Where other servers connect.  [default: as in --cluster]",
        ),
    ] = None,
    http_listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT|auto|off",
            envvar="BALSADB_HTTP_LISTEN",
            help="Where the dashboard, backups, /metrics and /readyz answer.  "
            "[default: auto, 2000 above --listen]",
        ),
    ] = None,
    dashboard_commands: Annotated[
        str | None,
        typer.Option(
            metavar="yes|read-only|no",
            envvar="BALSADB_DASHBOARD_COMMANDS",
            help="May the dashboard run commands, within each user's permissions?  [default: yes]",
        ),
    ] = None,
    cluster: Annotated[
        str | None,
        typer.Option(
            metavar="1=HOST:PORT,2=HOST:PORT,...",
            envvar="BALSADB_CLUSTER",
            help="Peer addresses of all initial members; the same text on every node.",
        ),
    ] = None,
    dial: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ID=HOST:PORT",
            envvar="BALSADB_DIAL",
            help="Reach a peer at another address than its own (NAT, proxies). May be repeated.",
        ),
    ] = None,
    advertise: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            envvar="BALSADB_ADVERTISE",
            help="What clients are told as this node's address.  [default: --listen]",
        ),
    ] = None,
    election_timeout_ms: Annotated[
        int | None,
        typer.Option(
            metavar="MS",
            envvar="BALSADB_ELECTION_TIMEOUT_MS",
            help="Leader silence before an election.  [default: 500]",
        ),
    ] = None,
    heartbeat_ms: Annotated[
        int | None,
        typer.Option(
            metavar="MS",
            envvar="BALSADB_HEARTBEAT_MS",
            help="Interval between a leader's heartbeats.  [default: 50]",
        ),
    ] = None,
    snapshot_log_bytes: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE",
            envvar="BALSADB_SNAPSHOT_LOG_BYTES",
            help="Log kept before a snapshot; a segment file is a quarter of it.  [default: 64MiB]",
        ),
    ] = None,
    cache_bytes: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE",
            envvar="BALSADB_CACHE_BYTES",
            help="Memory for data that is also on disk.  [default: 256MiB]",
        ),
    ] = None,
    request_timeout_ms: Annotated[
        int | None,
        typer.Option(
            metavar="MS",
            envvar="BALSADB_REQUEST_TIMEOUT_MS",
            help="When a request without an outcome is answered with an error.  [default: 2500]",
        ),
    ] = None,
    join: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            envvar="BALSADB_JOIN",
            help="For a new node: the client address of any server of the cluster that it joins.",
        ),
    ] = None,
    max_clients: Annotated[
        int | None,
        typer.Option(metavar="N", envvar="BALSADB_MAX_CLIENTS", help="Clients at once.  [default: 10000]"),
    ] = None,
    max_clients_per_address: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            envvar="BALSADB_MAX_CLIENTS_PER_ADDRESS",
            help="Clients of one address at once; 0: no other bound.  [default: 0]",
        ),
    ] = None,
    client_idle_ms: Annotated[
        int | None,
        typer.Option(
            metavar="MS",
            envvar="BALSADB_CLIENT_IDLE_MS",
            help="Close a client that is idle for this long; 0: never.  [default: 0]",
        ),
    ] = None,
    backup_dir: Annotated[
        str | None,
        typer.Option(
            metavar="DIR|s3://BUCKET/PREFIX",
            envvar="BALSADB_BACKUP_DIR",
            help="Put backups of the cluster here, when no other node does.",
        ),
    ] = None,
    backup_every: Annotated[
        str | None,
        typer.Option(
            metavar="TIME", envvar="BALSADB_BACKUP_EVERY", help="How often: 30m, 1h, 1d.  [default: 1h]"
        ),
    ] = None,
    backup_keep: Annotated[
        int | None,
        typer.Option(
            metavar="N", envvar="BALSADB_BACKUP_KEEP", help="How many of them stay there.  [default: 24]"
        ),
    ] = None,
    master_names: Annotated[
        str | None,
        typer.Option(
            metavar="NAME,...",
            envvar="BALSADB_MASTER_NAMES",
            help="Under which names clients of Redis Sentinel find the cluster.  [default: mymaster]",
        ),
    ] = None,
    sentinel_listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            envvar="BALSADB_SENTINEL_LISTEN",
            help="A second client port, for clients that insist on a real Sentinel.",
        ),
    ] = None,
    cluster_enabled: Annotated[
        str | None,
        typer.Option(
            metavar="yes|no",
            envvar="BALSADB_CLUSTER_ENABLED",
            help="Tell clients that this is a Redis Cluster of one shard?  [default: yes]",
        ),
    ] = None,
    unix_socket: Annotated[
        str | None,
        typer.Option(
            metavar="PATH", envvar="BALSADB_UNIX_SOCKET", help="A Unix socket where clients connect too."
        ),
    ] = None,
    unix_socket_mode: Annotated[
        str | None,
        typer.Option(
            metavar="OCTAL", envvar="BALSADB_UNIX_SOCKET_MODE", help="Its permissions.  [default: 600]"
        ),
    ] = None,
    tls_cert: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_TLS_CERT",
            help="Certificate that clients are shown; the client port then speaks TLS only.",
        ),
    ] = None,
    tls_key: Annotated[
        str | None,
        typer.Option(metavar="FILE", envvar="BALSADB_TLS_KEY", help="Its private key."),
    ] = None,
    tls_ca: Annotated[
        str | None,
        typer.Option(metavar="FILE", envvar="BALSADB_TLS_CA", help="CAs of the clients' certificates."),
    ] = None,
    tls_client_cert: Annotated[
        str | None,
        typer.Option(
            metavar="yes|optional|no",
            envvar="BALSADB_TLS_CLIENT_CERT",
            help="Must clients show one?  [default: yes with a CA, else no]",
        ),
    ] = None,
    peer_tls_cert: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_PEER_TLS_CERT",
            help="Certificate of this node, which names it balsadb://node/ID, for other servers.",
        ),
    ] = None,
    peer_tls_key: Annotated[
        str | None,
        typer.Option(metavar="FILE", envvar="BALSADB_PEER_TLS_KEY", help="Its private key."),
    ] = None,
    peer_tls_ca: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_PEER_TLS_CA",
            help="The CA of the servers, which signs nothing else.",
        ),
    ] = None,
    peer_secret_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_PEER_SECRET_FILE",
            help="A secret that all servers prove to know; the same on every node.",
        ),
    ] = None,
    password_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_PASSWORD_FILE",
            help="File with the password that clients need, the same on every node.",
        ),
    ] = None,
    insecure: Annotated[
        bool | None,
        typer.Option(
            "--insecure",
            envvar="BALSADB_INSECURE",
            help="Open ports to other machines without authentication.",
        ),
    ] = None,
    log_format: Annotated[
        str | None,
        typer.Option(
            metavar="text|json",
            envvar="BALSADB_LOG_FORMAT",
            help="How the lines on standard error are written.  [default: text]",
        ),
    ] = None,
    config: Annotated[
        str | None,
        typer.Option(
            metavar="FILE.toml",
            envvar="BALSADB_CONFIG",
            help="File with any of these settings, named like the flags. Flags and variables win.",
        ),
    ] = None,
    certs: Certs = None,
    maxmemory: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE,dbN=SIZE",
            envvar="BALSADB_MAXMEMORY",
            help="Limit on the size of the data, or of single databases: 2gb,db1=500mb.  [default: none]",
        ),
    ] = None,
    maxmemory_policy: Annotated[
        str | None,
        typer.Option(
            metavar="POLICY,dbN=POLICY",
            envvar="BALSADB_MAXMEMORY_POLICY",
            help="What to evict at the limit, as in Redis: db1=allkeys-lru.  [default: noeviction]",
        ),
    ] = None,
    watchdog_ms: Annotated[
        int | None,
        typer.Option(
            metavar="MS",
            envvar="BALSADB_WATCHDOG_MS",
            help="When a node whose event loop makes no progress ends; 0: never.  [default: 30000]",
        ),
    ] = None,
    skip_entry: Annotated[
        int | None,
        typer.Option(
            metavar="INDEX",
            envvar="BALSADB_SKIP_ENTRY",
            help="Skip a log entry that stops every node; give it to all of them. See docs/operations.md.",
        ),
    ] = None,
    trust_node: Annotated[
        int | None,
        typer.Option(
            metavar="ID",
            envvar="BALSADB_TRUST_NODE",
            help="Take this node's data if the nodes have diverged and no majority agrees.",
        ),
    ] = None,
) -> None:
    """Run one server.

    Without flags, this runs a single-node database at 127.0.0.1:7001, with its data in
    ~/.local/state/balsadb, or /var/lib/balsadb for root. The first line of output shows the address and the
    directory. More nodes can join later; on the same machine they only need --join and their own --data-dir.

    The exit status is 0 after SIGTERM, 2 if the settings are invalid or an address is taken, and 3 if the
    node can't trust its data or its disk. After status 3 it should not be restarted automatically.

    \b
    balsadb serve
    balsadb serve --join 127.0.0.1:7001 --data-dir two
    balsadb serve --id 1 --data-dir /var/lib/balsadb --listen db1:7001 \\
                  --cluster 1=db1:8001,2=db2:8001,3=db3:8001
    balsadb serve --id 4 --data-dir /var/lib/balsadb --listen db4:7001 --peer-listen db4:8001 --join db1:7001
    balsadb serve --config node-1.toml

    A node that other machines can reach needs authentication settings: see docs/security.md.
    """
    from balsadb.cli.serve.run import serve as run

    settings = {
        "id": id,
        "data_dir": data_dir,
        "listen": listen,
        "peer_listen": peer_listen,
        "http_listen": http_listen,
        "dashboard_commands": dashboard_commands,
        "name": name,
        "peers": peers,
        "rejoin_after": rejoin_after,
        "cluster": cluster,
        "join": join,
        "dial": dial,
        "advertise": advertise,
        "election_timeout_ms": election_timeout_ms,
        "heartbeat_ms": heartbeat_ms,
        "snapshot_log_bytes": snapshot_log_bytes,
        "cache_bytes": cache_bytes,
        "request_timeout_ms": request_timeout_ms,
        "max_clients": max_clients,
        "max_clients_per_address": max_clients_per_address,
        "client_idle_ms": client_idle_ms,
        "backup_dir": backup_dir,
        "backup_every": backup_every,
        "backup_keep": backup_keep,
        "master_names": master_names,
        "sentinel_listen": sentinel_listen,
        "cluster_enabled": cluster_enabled,
        "unix_socket": unix_socket,
        "unix_socket_mode": unix_socket_mode,
        "tls_cert": tls_cert,
        "tls_key": tls_key,
        "tls_ca": tls_ca,
        "tls_client_cert": tls_client_cert,
        "peer_tls_cert": peer_tls_cert,
        "peer_tls_key": peer_tls_key,
        "peer_tls_ca": peer_tls_ca,
        "peer_secret_file": peer_secret_file,
        "password_file": password_file,
        "insecure": insecure,
        "log_format": log_format,
        "certs": certs,
        "maxmemory": maxmemory,
        "maxmemory_policy": maxmemory_policy,
        "watchdog_ms": watchdog_ms,
        "skip_entry": skip_entry,
        "trust_node": trust_node,
    }
    run(settings, config)
