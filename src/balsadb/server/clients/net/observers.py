"""Reports a client's commands to MONITOR clients and to the access counters of OBJECT FREQ."""

from __future__ import annotations

from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.dispatch.command_group import CommandGroup
from balsadb.server.clients.net.registry import ClientRegistry


def observe(
    registry: ClientRegistry, state: ClientState, group: CommandGroup, commands: list[list[bytes]]
) -> None:
    """Report the commands of a group."""
    rejected = not group.answers and group.local is not None and group.local.error is not None
    # Hide a single rejected command from MONITOR: it may have been rejected for lack of ACL permission.
    if registry.monitors.clients and not (rejected and len(commands) == 1):
        registry.monitors.tell(state, group.database, commands)
    if registry.key_frequency.counting and not rejected:
        registry.key_frequency.count(group.database, commands)
