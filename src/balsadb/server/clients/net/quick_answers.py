"""Sends the reply to a lone quick read at once, if a lease or the client confirms it (rules R7, R10).

This does for such a read what the end of a turn does for a request. `replica.reads.quick_reads` runs it.
A follower answers CLERK TERM in the same way.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.reads.quick_reads import DECLINED
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.resp.encode import encode_reply, encode_short
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.registry import ClientRegistry

_DECLINED: Final = DECLINED
_TERM: Final = [b"CLERK", b"TERM"]


def answer_at_once(
    registry: ClientRegistry,
    client: Client,
    dispatcher: Dispatcher,
    order: ConnectionOrder,
    argv: list[bytes],
    header: list[bytes] | None,
) -> bool:
    """Answer the command of a client with no reply or push pending. Return False if it needs a request."""
    state = client.state
    transport = client.transport
    command = dispatcher.as_quick_read(argv)
    if command is None or transport is None or transport.is_closing():
        return argv == _TERM and _tell_term(registry, client, dispatcher)
    if registry.monitors.clients or registry.key_frequency.counting or registry.pause.active:
        return False
    replica = registry.replica
    order.allows_leases = state.allows_leases
    reply = replica.quick_reads.answer(order, command, state.database, registry.clock.monotonic_ms(), header)
    if reply is _DECLINED:
        return False
    dispatcher.count_quick_read(argv)
    state.last_command_ms = replica.wall_ms
    if registry.slow_log.stopwatch.slow:
        registry.slow_log.look(sender=state)
    data = encode_short(reply, state.resp3) or encode_reply(reply, state.resp3)
    registry.counts.sent(len(data))
    registry.sweeper.active.add(client)
    transport.write(data)
    if state.tracking is not None and state.tracking.remembers:
        registry.tracking.remember_read(state.tracking, command, replica.machine.applied_index)
    return True


def _tell_term(registry: ClientRegistry, client: Client, dispatcher: Dispatcher) -> bool:
    transport = client.transport
    if transport is None or transport.is_closing() or not dispatcher.may_answer_at_once(_TERM):
        return False
    replica = registry.replica
    data = encode_reply(
        replica.queues.reads.confirmation.tell_term(client.state.id, registry.clock.monotonic_ms()), False
    )
    transport.write(data)
    dispatcher.count_quick_read(_TERM)
    client.state.last_command_ms = replica.wall_ms
    registry.counts.sent(len(data))
    registry.sweeper.active.add(client)
    return True
