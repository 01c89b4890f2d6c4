"""CONFIG inside MULTI, where a CONFIG SET may name settings of the whole cluster.

Those are merged into one CONFIG.SET, which is logged as the transaction's last command. The node does the
rest of each CONFIG command once the transaction has run, in the client's order.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply
from balsadb.server.clients.commands import run
from balsadb.server.clients.commands.config import parameters_of, replicated_values
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState


class QueuedConfig:
    """The CONFIG commands of one transaction."""

    def __init__(self, state: ClientState, view: NodeView) -> None:
        self._state = state
        self._view = view
        self.values: dict[bytes, bytes] = {}
        """The last value of each cluster-wide setting that the transaction sets."""
        self.outcome: Reply = OK
        """The replica's reply to `write`."""
        self._shown: dict[bytes, bytes] = {}
        """What CONFIG GET shows for those settings, at the command that is being answered."""

    def write(self) -> list[bytes]:
        """Return the command for the log. There must be `values`."""
        return [CONFIG_SET, *[word for pair in self.values.items() for word in pair]]

    def queue(self, argv: list[bytes]) -> Callable[[], Reply]:
        """Add a command; return the function that answers it after the transaction has run."""
        values = replicated_values(self._view, argv)
        if isinstance(values, ErrorReply):
            return partial(_same, values)
        if not values:
            return partial(self._run, argv)
        parameters = parameters_of(self._view)
        for name in values:
            self._shown.setdefault(name, parameters[name])
        self.values.update(values)
        return partial(self._set, argv, values)

    def _set(self, argv: list[bytes], values: dict[bytes, bytes]) -> Reply:
        if isinstance(self.outcome, ErrorReply):
            return self.outcome
        self._shown.update(values)
        return run(self._state, self._view, argv)

    def _run(self, argv: list[bytes]) -> Reply:
        reply = run(self._state, self._view, argv)
        if not isinstance(reply, MapReply):
            return reply
        shown = self._shown
        return MapReply([(n, shown.get(n, v) if isinstance(n, bytes) else v) for n, v in reply.pairs])


def _same(reply: Reply) -> Reply:
    return reply
