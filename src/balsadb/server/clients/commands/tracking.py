"""CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.protocol.errors import NOT_AN_INTEGER, SYNTAX_ERROR, CommandFailed
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, SetReply
from balsadb.server.clients.commands.listening import NO_TRACKING
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, Mode, TrackingState
from balsadb.server.clients.context.replies import shown, word

PREFIXES_MAX: Final = 64
"""Limit on the BCAST prefixes of one client, since each changed key is compared with all of them."""
PREFIXES_BYTES_MAX: Final = 64 * 1024
"""Limit on the total size of one client's prefixes."""
_MODES: Final = {b"BCAST": Mode.BCAST, b"OPTIN": Mode.OPTIN, b"OPTOUT": Mode.OPTOUT}

_ONE_TARGET: Final = ErrorReply(b"ERR A client can only redirect to a single other client")
_NO_TARGET: Final = ErrorReply(b"ERR The client ID you want redirect to does not exist")
_PREFIX_WITHOUT: Final = ErrorReply(b"ERR PREFIX option requires BCAST mode to be enabled")
_SWITCHED: Final = ErrorReply(
    b"ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling "
    b"it with a different mode."
)
_BCAST_ALONE: Final = ErrorReply(b"ERR OPTIN and OPTOUT are not compatible with BCAST")
_IN_AND_OUT: Final = ErrorReply(b"ERR You can't specify both OPTIN mode and OPTOUT mode")
_OPTION_SWITCHED: Final = ErrorReply(
    b"ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling "
    b"it with a different mode."
)
_TOO_MANY: Final = ErrorReply(b"ERR a client has %d prefixes at most" % PREFIXES_MAX)
_TOO_LONG: Final = ErrorReply(b"ERR the prefixes of a client have %d bytes at most" % PREFIXES_BYTES_MAX)
_NOT_CACHING: Final = ErrorReply(
    b"ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
    b"enabled"
)
_YES_WITHOUT: Final = ErrorReply(
    b"ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
)
_NO_WITHOUT: Final = ErrorReply(
    b"ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
)


class _Options:
    """The parsed options of CLIENT TRACKING ON or OFF. Raises CommandFailed for invalid ones."""

    def __init__(self, words: Sequence[bytes], view: NodeView) -> None:
        self.redirect, self.no_loop = 0, False
        self.modes: set[Mode] = set()
        self.prefixes: list[bytes] = []
        at = 0
        while at < len(words):
            option, more = word(words[at]), at + 1 < len(words)
            if option == b"REDIRECT" and more:
                self._redirect(words[at + 1], view)
            elif option == b"PREFIX" and more:
                self.prefixes.append(words[at + 1])
            elif option == b"NOLOOP":
                self.no_loop = True
            elif option in _MODES:
                self.modes.add(_MODES[option])
            else:
                raise CommandFailed(SYNTAX_ERROR)
            at += 2 if option in (b"REDIRECT", b"PREFIX") else 1

    def _redirect(self, text: bytes, view: NodeView) -> None:
        if self.redirect:
            raise CommandFailed(_ONE_TARGET)
        number = integer(text)
        if number is None:
            raise CommandFailed(NOT_AN_INTEGER)
        if view.registry.find(number) is None:
            raise CommandFailed(_NO_TARGET)
        self.redirect = number

    def mode(self, former: TrackingState | None) -> Mode:
        """Return the requested tracking mode; raise CommandFailed if it conflicts with the current mode."""
        if self.prefixes and Mode.BCAST not in self.modes:
            raise CommandFailed(_PREFIX_WITHOUT)
        if former is not None and (former.mode is Mode.BCAST) != (Mode.BCAST in self.modes):
            raise CommandFailed(_SWITCHED)
        if len(self.modes) > 1:
            raise CommandFailed(_BCAST_ALONE if Mode.BCAST in self.modes else _IN_AND_OUT)
        mode = next(iter(self.modes), Mode.ALL)
        if former is not None and {former.mode, mode} == {Mode.OPTIN, Mode.OPTOUT}:
            raise CommandFailed(_OPTION_SWITCHED)
        return mode


def _check_prefixes(old: Sequence[bytes], new: Sequence[bytes]) -> None:
    """Reject too many or overlapping prefixes; with an overlap a key would be invalidated twice."""
    if len(old) + len(new) > PREFIXES_MAX:
        raise CommandFailed(_TOO_MANY)
    if sum(map(len, [*old, *new])) > PREFIXES_BYTES_MAX:
        raise CommandFailed(_TOO_LONG)
    for place, prefix in enumerate(new):
        for others, what in ((old, b"an existing"), (new[place + 1 :], b"another provided")):
            for other in others:
                if prefix.startswith(other) or other.startswith(prefix):
                    raise CommandFailed(_overlap(prefix, what, other))


def _overlap(prefix: bytes, what: bytes, other: bytes) -> ErrorReply:
    return ErrorReply(
        b"ERR Prefix '%b' overlaps with %b prefix '%b'. Prefixes for a single client must not overlap."
        % (shown(prefix), what, shown(other))
    )


def tracking(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """Run CLIENT TRACKING, which turns invalidation messages for client-side caching on or off."""
    try:
        options = _Options(argv[3:], view)
        switch = word(argv[2])
        if switch == b"OFF":
            view.registry.tracking.end(client)
            return OK
        if switch != b"ON":
            return SYNTAX_ERROR
        if client.tag and view.shards.ownership.slots[client.database] is not None:
            return NO_TRACKING
        former = client.tracking
        mode = options.mode(former)
        _check_prefixes([] if former is None else list(former.prefixes), options.prefixes)
    except CommandFailed as refused:
        return refused.refusal
    tracker = client.tracking = former or TrackingState(client)
    tracker.mode, tracker.redirect, tracker.no_loop = mode, options.redirect, options.no_loop
    tracker.broken = tracker.caching = False
    view.registry.tracking.begin(tracker, options.prefixes or ([b""] if mode is Mode.BCAST else []))
    return OK


def caching(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """CLIENT CACHING YES | NO, which applies to the keys of the next command."""
    tracker = client.tracking
    if tracker is None:
        return _NOT_CACHING
    match word(argv[2]):
        case b"YES":
            needed, refusal = Mode.OPTIN, _YES_WITHOUT
        case b"NO":
            needed, refusal = Mode.OPTOUT, _NO_WITHOUT
        case _:
            return SYNTAX_ERROR
    if tracker.mode is not needed:
        return refusal
    tracker.caching = True
    return OK


def get_redirection(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """Run CLIENT GETREDIR: return the client id that invalidations are redirected to; -1 if not tracking."""
    return -1 if client.tracking is None else client.tracking.redirect


def tracking_info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """Run CLIENT TRACKINGINFO: return the connection's tracking flags, redirection and prefixes."""
    tracker = client.tracking
    flags: list[Reply] = [b"off"]
    if tracker is not None:
        found = {
            b"on": True,
            b"bcast": tracker.mode is Mode.BCAST,
            b"optin": tracker.mode is Mode.OPTIN,
            b"caching-yes": tracker.mode is Mode.OPTIN and tracker.caching,
            b"optout": tracker.mode is Mode.OPTOUT,
            b"caching-no": tracker.mode is Mode.OPTOUT and tracker.caching,
            b"noloop": tracker.no_loop,
            b"broken_redirect": tracker.broken,
        }
        flags = [flag for flag, holds in found.items() if holds]
    return MapReply(
        [
            (b"flags", SetReply(flags)),
            (b"redirect", get_redirection(client, view, argv)),
            (b"prefixes", [] if tracker is None else list(tracker.prefixes)),
        ]
    )
