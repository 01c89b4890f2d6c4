"""One process of the database: the replica with its sockets, files, threads and clock.

    process.py   the event loop and signals
    node.py      wires all parts, starts and stops them
    relay/       Pub/Sub between shards
    http/        the HTTP port and the dashboard
    status/      what /status and /metrics report
    backup/      backups on request and on a schedule
    clients/     the client port
    auth/        passwords and logins
    peers/       the other nodes: connections, admission, snapshot transfers
    tls/         certificates and handshakes
    runtime/     the drive loop, the disk, the clocks
    config/      settings, checked before anything is opened
    telemetry/   counters, and the events that are logged

Each part imports only those listed below it. Everything here is I/O and wiring: the decisions, which must be
deterministic, are made by the replica. docs/architecture/node.md describes how the parts work together.
"""
