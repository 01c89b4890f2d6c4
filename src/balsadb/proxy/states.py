"""The states of a proxy's client, and the events that lead from one to another."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final


class State:
    """What the proxy does for a client."""

    def __init__(
        self, name: str, takes_input: bool, starts_commands: bool, has_left: bool, gets_pops: bool
    ) -> None:
        self.name = name
        self.takes_input = takes_input
        self.starts_commands = starts_commands
        self.has_left = has_left
        """Its commands are sent only for a short time more."""
        self.gets_pops = gets_pops
        """If not, an element that was popped for it is put back."""

    def __repr__(self) -> str:
        return self.name


OPEN: Final = State("open", takes_input=True, starts_commands=True, has_left=False, gets_pops=True)
DRAINING: Final = State("draining", takes_input=True, starts_commands=True, has_left=False, gets_pops=True)
"""Is closed as soon as it has no unanswered or incomplete command."""
FINISHING: Final = State("finishing", takes_input=False, starts_commands=True, has_left=False, gets_pops=True)
"""Is closed once the commands received are answered."""
REFUSING: Final = State("refusing", takes_input=False, starts_commands=False, has_left=False, gets_pops=True)
"""Is closed once the commands in flight are answered."""
HALF_CLOSED: Final = State(
    "half-closed", takes_input=False, starts_commands=True, has_left=True, gets_pops=True
)
"""Has ended its input right after its commands, and may be waiting for their replies."""
GONE: Final = State("gone", takes_input=False, starts_commands=True, has_left=True, gets_pops=False)
"""Has given up waiting."""
DISMISSED: Final = State(
    "dismissed", takes_input=False, starts_commands=False, has_left=True, gets_pops=False
)
"""The proxy has closed its socket, and awaits the outcome of its pop."""
CLOSED: Final = State("closed", takes_input=False, starts_commands=False, has_left=True, gets_pops=False)


class Event(Enum):
    """What happens to a client."""

    DRAIN = auto()
    """The proxy begins to stop, or has reached a restored cluster."""
    LAST_COMMAND = auto()
    """The time to drain is over, the client has sent QUIT or an invalid request, or a failure ends it."""
    REFUSE = auto()
    """A stopping proxy has no time for further commands."""
    HALF_CLOSE = auto()
    GIVE_UP = auto()
    """The client ends its input after it has waited, or resets the connection."""
    DISMISS = auto()
    """The client's pop has timed out, or outlasts the shutdown."""
    CLOSE = auto()


TRANSITIONS: Final[dict[Event, tuple[tuple[State, ...], State]]] = {
    Event.DRAIN: ((OPEN,), DRAINING),
    Event.LAST_COMMAND: ((OPEN, DRAINING), FINISHING),
    Event.REFUSE: ((OPEN, DRAINING, FINISHING, HALF_CLOSED), REFUSING),
    Event.HALF_CLOSE: ((OPEN, DRAINING, FINISHING), HALF_CLOSED),
    Event.GIVE_UP: ((OPEN, DRAINING, FINISHING, REFUSING, HALF_CLOSED), GONE),
    Event.DISMISS: ((OPEN, DRAINING, FINISHING, REFUSING, HALF_CLOSED), DISMISSED),
    Event.CLOSE: ((OPEN, DRAINING, FINISHING, REFUSING, HALF_CLOSED, GONE, DISMISSED), CLOSED),
}
"""For each event, the states that it ends, and the state that follows. In the others it does nothing."""


def following(state: State, event: Event) -> State:
    """Return the state after an event."""
    ended, then = TRANSITIONS[event]
    return then if state in ended else state
