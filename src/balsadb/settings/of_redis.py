"""What takes the place of Redis' settings. They are never accepted, only answered with advice."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from balsadb.settings.serve import SETTINGS
from balsadb.util.printable import printable

type Directive = tuple[str, Sequence[str]]
"""A flag of redis-server without its dashes, or a line of redis.conf: the name in lower case, and values."""


class _Ours(NamedTuple):
    """The setting that replaces one of Redis."""

    name: str
    value: str
    """`{}` stands for the value given to Redis. It must not be used where that is a secret."""
    remark: str = ""


_OURS: Final = {
    "port": _Ours("listen", "127.0.0.1:{}", "0.0.0.0 in a container"),
    "bind": _Ours("listen", "HOST:PORT", "one address; beyond loopback see docs/security.md"),
    "dir": _Ours("data-dir", "DIR", "a directory of its own; balsadb import loads a dump.rdb"),
    "requirepass": _Ours("password-file", "FILE", "a file that holds the password"),
    "protected-mode": _Ours("password-file", "FILE", "or insecure, to serve other machines without one"),
    "unixsocket": _Ours("unix-socket", "{}"),
    "unixsocketperm": _Ours("unix-socket-mode", "{}"),
    "maxclients": _Ours("max-clients", "{}"),
    "timeout": _Ours("client-idle-ms", "MS", "in milliseconds, not seconds"),
    "maxmemory": _Ours("maxmemory", "{}"),
    "maxmemory-policy": _Ours("maxmemory-policy", "{}"),
    "cluster-enabled": _Ours("cluster-enabled", "{}", "a cluster begins as one shard"),
    "log-format": _Ours("log-format", "json"),
    "tls-port": _Ours("listen", "HOST:{}", "with tls-cert, that port speaks only TLS"),
    "tls-cert-file": _Ours("tls-cert", "{}"),
    "tls-key-file": _Ours("tls-key", "{}"),
    "tls-ca-cert-file": _Ours("tls-ca", "{}"),
    "tls-ca-cert-dir": _Ours("tls-ca", "FILE", "one file with all CAs"),
    "tls-auth-clients": _Ours("tls-client-cert", "{}"),
    **dict.fromkeys(("tls-replication", "tls-cluster"), _Ours("certs", "DIR", "from balsadb certs")),
    **dict.fromkeys(
        ("replicaof", "slaveof"),
        _Ours("peers", "HOST,HOST,HOST", "with name, on every node; balsadb import --follow follows a Redis"),
    ),
    **dict.fromkeys(
        ("masterauth", "masteruser", "primaryauth", "primaryuser"),
        _Ours("peer-secret-file", "FILE", "or certs"),
    ),
    **dict.fromkeys(
        ("replica-announce-ip", "replica-announce-port", "cluster-announce-ip", "cluster-announce-port"),
        _Ours("advertise", "HOST:PORT"),
    ),
    "cluster-port": _Ours("peer-listen", "HOST:{}"),
    "cluster-node-timeout": _Ours("election-timeout-ms", "MS"),
    "sentinel": _Ours("master-names", "NAME", "every node answers as a Sentinel, so none is needed"),
}
_UNKNOWN: Final = "no such setting"
_OTHERWISE: Final = {
    "not needed, since every acknowledged write is on disk (backup-dir schedules backups)": (
        "save append* aof-* auto-aof-* no-appendfsync-on-rewrite dbfilename rdb* "
        "stop-writes-on-bgsave-error sanitize-dump-payload shutdown-*"
    ),
    "not needed, since nodes replicate and fail over by themselves": (
        "repl-* replica-* slave-* min-replicas-* min-slaves-* cluster-*"
    ),
    "not needed, since a node runs in the foreground and logs to standard error": (
        "daemonize supervised pidfile logfile loglevel syslog-* crash-* always-show-logo *proc-title*"
    ),
    "not needed, since there are always 16 databases": "databases",
    "run CONFIG SET once; it holds for the whole cluster": "notify-keyspace-events",
    "run CONFIG SET on each node, after each start": (
        "slowlog-* latency-monitor-threshold acllog-max-len tracking-table-max-keys"
    ),
    "run CONFIG SET script-max-steps; scripts are limited by steps, not time": (
        "lua-time-limit busy-reply-threshold"
    ),
    "run ACL SETUSER once; users and their permissions hold for the whole cluster": (
        "user aclfile acl-pubsub-default rename-command"
    ),
    "not needed; this tunes Redis' internals": (
        "*-max-listpack-* *-max-ziplist-* set-max-intset-entries list-compress-depth hll-* stream-node-* hz "
        "dynamic-hz active* lazyfree-* lfu-* maxmemory-* io-threads* tcp-* jemalloc-* oom-score-* "
        "disable-thp latency-tracking* *cpulist ignore-warnings locale-collate"
    ),
    "no such setting; the limits are in docs/limits.md": "client-*-buffer-limit proto-max-bulk-len",
    "no such setting; BalsaDB has no modules": "loadmodule enable-module-command",
    "no such setting; pass that file to --config for advice on its lines": "include",
    _UNKNOWN: "enable-* tls-protocols tls-cipher* tls-session-* tls-*-pass tls-dh-params-file",
}
"""Advice that names no setting, with the patterns of the names that it is for. The first match counts."""
_SHOWN_MAX: Final = 80


def is_of_redis(name: str) -> bool:
    """Tell whether Redis has a setting of this name, as far as there is advice for it."""
    return name in _OURS or _otherwise(name) is not None


def advise(directives: Iterable[Directive], as_flags: bool) -> str:
    """Return one line for each piece of advice, which writes our settings as flags or as keys of a file."""
    names: dict[str, dict[str, None]] = {}
    for name, values in directives:
        names.setdefault(_advice(name, values, as_flags), {})["--" * as_flags + name] = None
    return "\n".join(printable(f"{', '.join(some)}: {advice}") for advice, some in names.items())


def _advice(name: str, values: Sequence[str], as_flags: bool) -> str:
    ours = _OURS.get(name) or (_Ours(name, SETTINGS[name].metavar or "true") if name in SETTINGS else None)
    if ours is None:
        return _otherwise(name) or _UNKNOWN
    if name == "port" and list(values) == ["0"]:
        return "not needed, since a node has one port for clients"
    value = ours.value.format(values[0][:_SHOWN_MAX] if values else "VALUE")
    setting = f"--{ours.name} {value}" if as_flags else f'{ours.name} = "{value}"'
    return f"use {setting} ({ours.remark})" if ours.remark else f"use {setting}"


def _otherwise(name: str) -> str | None:
    for advice, patterns in _OTHERWISE.items():
        if any(fnmatchcase(name, pattern) for pattern in patterns.split()):
            return advice
    return None
