"""CONFIG: the Redis settings that tools read and set.

The settings that control this server are fixed at startup. They can be read here, and "set" to their current
value: `appendonly yes` succeeds, and `appendonly no` fails. Settings without any effect are stored by
`server.clients.context.settings`, and those of the whole cluster by `kv.state.cluster_settings`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from balsadb.kv.commands.node.config import CONFIG_SET, EVENTS
from balsadb.kv.protocol.event_classes import FOLLOWED, parse_classes, show_classes
from balsadb.kv.protocol.setting_types import BadSettingError, Number
from balsadb.kv.state.cluster_settings import CLUSTER_SETTINGS, DERIVED, HIDDEN
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.glob import Glob, is_literal
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply
from balsadb.server.clients.commands import statistics
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.topology import split_address
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import WORD_BYTES_MAX, shown
from balsadb.server.clients.context.settings import (
    ALIASES,
    SLOW_COMMANDS,
    SLOWER_THAN_US,
    TRACKED_KEYS,
    WITHOUT_EFFECT,
)
from balsadb.server.clients.services import acl_log

GLOBS_MAX: Final = 8
"""Limit on the glob patterns in one CONFIG GET. Names without wildcards don't count."""

_FIXED: Final[Mapping[bytes, bytes]] = {
    # redis-benchmark prints `appendonly` and `save`; monitoring tools read the other settings. Durability is
    # not configurable here: every acknowledged write is synced on a majority.
    b"appendfsync": b"always",
    b"appendonly": b"yes",
    b"databases": b"%d" % DATABASES,
    b"proto-max-bulk-len": b"8388608",
    b"save": b"",
}


class _Live(NamedTuple):
    """A per-node setting that takes effect immediately."""

    values: Number
    get: Callable[[NodeView], int]
    set: Callable[[NodeView, int], None]


_LIVE: Final[Mapping[bytes, _Live]] = {
    b"acllog-max-len": _Live(
        acl_log.ENTRIES,
        lambda view: view.registry.acl_log.entries_max,
        lambda view, value: view.registry.acl_log.keep(value),
    ),
    b"latency-monitor-threshold": _Live(
        Number(0),
        lambda view: view.registry.slow_log.latency.threshold_ms,
        lambda view, value: view.registry.slow_log.choose_latency(value),
    ),
    b"slowlog-log-slower-than": _Live(
        SLOWER_THAN_US,
        lambda view: view.registry.slow_log.slower_than_us,
        lambda view, value: view.registry.slow_log.choose(value),
    ),
    b"slowlog-max-len": _Live(
        SLOW_COMMANDS,
        lambda view: view.registry.slow_log.entries_max,
        lambda view, value: view.registry.slow_log.keep(value),
    ),
    b"timeout": _Live(
        Number(0, most=2**31 - 1),
        lambda view: view.registry.sweeper.idle_ms_max // 1000,
        lambda view, value: view.registry.sweeper.close_idle(value * 1000),
    ),
    b"tracking-table-max-keys": _Live(
        TRACKED_KEYS,
        lambda view: view.registry.tracking.keys_max,
        lambda view, value: view.registry.tracking.limit(value),
    ),
}
_REPLICATED: Final = frozenset({EVENTS, *CLUSTER_SETTINGS} - {*HIDDEN})
"""The cluster-wide settings, which CONFIG SET replicates through the log."""
_TOO_MANY: Final = ErrorReply(b"ERR too many patterns in one CONFIG GET, at most %d" % GLOBS_MAX)
_NO_FILE: Final = ErrorReply(b"ERR a node never writes its config file; change it, or the flags, and restart")


def parameters_of(view: NodeView) -> dict[bytes, bytes]:
    """Return all settings by name, as CONFIG GET shows them."""
    status = view.status()
    host, port = split_address(status.client_address)
    path, mode = status.unix_socket
    replicated = {DERIVED, *_REPLICATED}
    return {
        **_FIXED,
        **view.settings.shown(),
        **{name: value for name, value in view.cluster_settings.shown.items() if name in replicated},
        EVENTS: show_classes(view.events),
        **{name: b"%d" % live.get(view) for name, live in _LIVE.items()},
        b"maxclients": b"%d" % view.registry.clients_max,
        b"bind": host.encode("utf-8", "replace"),
        b"port": b"%d" % port,
        b"cluster-enabled": b"yes" if status.cluster_enabled else b"no",
        b"unixsocket": path.encode("utf-8", "replace"),
        b"unixsocketperm": b"%o" % (mode if path else 0),
    }


def _get(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    parameters = parameters_of(view)
    wanted: set[bytes] = set()
    globs = 0
    for argument in argv[2:]:
        if len(argument) > WORD_BYTES_MAX:
            continue
        pattern = argument.lower()
        if is_literal(pattern):
            wanted.add(pattern)
            continue
        globs += 1
        if globs > GLOBS_MAX:
            return _TOO_MANY
        # Leave out the 32 settings of single databases, unless they were set.
        unset = DATABASE_SETTINGS.keys() - dict(view.cluster_settings.changed).keys()
        wanted.update(filter(Glob(pattern).matches, parameters.keys() - unset))
    return MapReply([(name, parameters[name]) for name in sorted(parameters) if name in wanted])


def _parse(view: NodeView, argv: list[bytes]) -> dict[bytes, bytes] | ErrorReply:
    """Validate a CONFIG SET, and return the values of the settings that can change."""
    if len(argv) % 2:
        return SYNTAX_ERROR
    parameters = parameters_of(view)
    values: dict[bytes, bytes] = {}
    for written, value in zip(argv[2::2], argv[3::2], strict=True):
        name = written.lower() if len(written) <= WORD_BYTES_MAX else b""
        if name not in parameters:
            return ErrorReply(
                b"ERR Unknown option or number of arguments for CONFIG SET - '%b'" % shown(written)
            )
        name = ALIASES.get(name, name)
        if name in values:
            return _failed(written, b"duplicate parameter")
        setting = (
            _LIVE[name].values if name in _LIVE else CLUSTER_SETTINGS.get(name, WITHOUT_EFFECT.get(name))
        )
        if setting is not None:
            try:
                values[name] = setting.parse(value)
            except BadSettingError as error:
                return _failed(written, error.args[0])
        elif name == EVENTS:
            if (classes := parse_classes(value)) is None:
                return _failed(written, b"Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
            values[name] = show_classes(classes)
        elif value.lower() != parameters[name]:
            return _failed(written, b"can't set immutable config")
    return values


def _set(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    values = _parse(view, argv)
    if isinstance(values, ErrorReply):
        return values
    for name in _REPLICATED:
        values.pop(name, None)  # the dispatcher sends cluster-wide settings through the log
    for name in _LIVE.keys() & values:
        _LIVE[name].set(view, int(values.pop(name)))
    view.settings.update(values)
    return OK


def logged_form(view: NodeView, argv: list[bytes]) -> list[bytes] | None:
    """Return the write that replicates the cluster-wide settings of a CONFIG SET; None if it names none."""
    if argv[1].upper() != b"SET":
        return None
    pairs = zip(argv[2::2], argv[3::2], strict=False)
    values = {name.lower(): value for name, value in pairs if name.lower() in _REPLICATED}
    if EVENTS in values and view.events & FOLLOWED:
        # Keep class `d` in `notify-keyspace-events`: it enables the change feed, which a CONFIG SET must not
        # turn off.
        values[EVENTS] += b"d"
    return [CONFIG_SET, *(word for pair in values.items() for word in pair)] if values else None


def replicated_values(view: NodeView, argv: list[bytes]) -> dict[bytes, bytes] | ErrorReply:
    """Return the cluster-wide settings that a CONFIG command sets, or the error if they can't be set."""
    if logged_form(view, argv) is None:
        return {}
    values = _parse(view, argv)
    if isinstance(values, ErrorReply):
        return values
    return {name: value for name, value in values.items() if name in _REPLICATED}


def _failed(name: bytes, reason: bytes) -> ErrorReply:
    return ErrorReply(
        b"ERR CONFIG SET failed (possibly related to argument '%b') - %b" % (shown(name), reason)
    )


def _rewrite(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # CONFIG REWRITE always fails: a node only reads its flags, environment variables and config file.
    return _NO_FILE


def _reset_statistics(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    statistics.reset(view)
    return OK


CONFIG: Final = Container(
    b"CONFIG",
    {
        b"GET": _get,
        b"RESETSTAT": _reset_statistics,
        b"REWRITE": _rewrite,
        b"SET": _set,
    },
)
