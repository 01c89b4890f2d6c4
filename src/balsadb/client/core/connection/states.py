"""The states of a connection, and their transitions."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import Final


class State(Enum):
    """Most connections go from CONNECTING through GREETING and OPEN to CLOSED."""

    CONNECTING = "connecting"
    """The frontend establishes the connection."""
    GREETING = "greeting"
    """The handshake is sent."""
    OPEN = "open"
    """Calls may be sent."""
    CHANGING_USER = "changing its user"
    """Open, and asks for its user again, because a call has logged in."""
    REFUSED = "refused"
    """Open, but a call is to be retried that was sent before those in flight."""
    PROBING = "probing"
    """The server has hung up without a word. The frontend checks whether it expects TLS."""
    CLOSED = "closed"


TRANSITIONS: Final[Mapping[State, tuple[State, ...]]] = {
    State.CONNECTING: (State.GREETING, State.PROBING, State.CLOSED),
    State.GREETING: (State.OPEN, State.PROBING, State.CLOSED),
    State.OPEN: (State.REFUSED, State.CHANGING_USER, State.GREETING, State.PROBING, State.CLOSED),
    State.CHANGING_USER: (State.OPEN, State.CLOSED),
    State.REFUSED: (State.OPEN, State.CLOSED),
    State.PROBING: (State.CLOSED,),
    State.CLOSED: (),
}
"""For each state, those that may follow it."""

TAKES_CALLS: Final[tuple[State, ...]] = State.OPEN, State.CHANGING_USER, State.REFUSED
