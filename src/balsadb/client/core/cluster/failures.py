"""Why servers could not be reached, since a command last got a final reply."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum

from balsadb.client.core.call import Address
from balsadb.util.address import format_addresses


class Failure(Enum):
    """Why a connection could not be opened."""

    TEMPORARY = "temporary"
    LASTING = "unlikely to go away soon, such as a wrong port"
    OTHER_SHARD = "the node belongs to another shard"
    FOREIGN = "the node belongs to another cluster"


class Failures:
    """Tells when all servers have been tried, and words the error for that."""

    def __init__(self) -> None:
        self.reasons: dict[Address, str] = {}
        """The latest failure to connect, by server."""
        self.answering: set[Address] = set()
        """The servers that have replied, even if only with an error."""
        self._tried: dict[Address, Failure] = {}  # since the last successful handshake

    def note(self, address: Address, failure: Failure, reason: str) -> None:
        """Record a failure to connect."""
        self.reasons[address] = reason
        self.answering.discard(address)
        if failure is Failure.FOREIGN:
            self._tried.pop(address, None)  # the next round may use it, so no call may fail fast
        else:
            self._tried[address] = failure

    def reached(self, address: Address) -> None:
        """Record a successful handshake."""
        self.reasons.pop(address, None)
        self._tried.clear()

    def begin_round(self) -> None:
        """Require every server to be tried again before all count as failed."""
        self._tried.clear()

    def have_all_failed(self, servers: Sequence[Address]) -> bool:
        """Tell whether connecting has failed for every server."""
        return all(one in self._tried for one in servers)

    def are_all_lasting(self, servers: Sequence[Address]) -> bool:
        """Tell whether it has failed for every server in a way that is likely to persist."""
        return all(self._tried.get(one) is Failure.LASTING for one in servers)

    def describe(self, servers: Sequence[Address]) -> str:
        """Return the error message for when no server is reachable."""
        reasons = "; ".join(dict.fromkeys(self.reasons.values())) or "no answer"
        return f"no server answers at {format_addresses(servers)} ({reasons})"

    def describe_minority(self, servers: Sequence[Address]) -> str:
        """Return an error message if only a minority of the servers is reachable, else an empty string."""
        down = [one for one in servers if one in self.reasons]
        left = len(servers) - len(down)
        if not left or 2 * left > len(servers):
            return ""
        known = "only" if left == len(self.answering) else "at most"
        verb = "answers" if left == 1 else "answer"
        reasons = "; ".join(dict.fromkeys([self.reasons[one] for one in down]))
        return (
            f"{known} {left} of {len(servers)} servers {verb} ({format_addresses(down)}: {reasons}), "
            "which is no majority; balsadb doctor says what to do"
        )
