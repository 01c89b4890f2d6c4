"""A core as one of several, each of which talks to one shard of a spread database."""

from __future__ import annotations

from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.clerk_core import LANE_SHIFT, ClerkCore
from balsadb.client.core.division import slots_named
from balsadb.client.core.link import Link
from balsadb.client.protocol.handshake import ASK_FOR_TAG, Handshake
from balsadb.kv.protocol.command_slots import NO_SLOT
from balsadb.kv.protocol.errors import CROSS_SLOT
from balsadb.kv.protocol.reply import ErrorReply

_OF_SLOTS: Final[tuple[bytes, ...]] = b"MOVED ", b"ELSEWHERE slot ", CROSS_SLOT.text


class Lane(ClerkCore):
    """Any refusal for a slot makes a core connect again, and the handshake tells it all shards."""

    def begin(self, index: int, handshake: Handshake, slot: int) -> None:
        """Become the lane with an index, for the shard that has a slot."""
        self._numbers = index << LANE_SHIFT
        self._asks = self._asks or [ASK_FOR_TAG]
        self._handshake = handshake
        self.route.select(handshake, self.topology)
        self.route.choose_slot(slot, self.topology)
        self._change_shard()

    def restate(self, handshake: Handshake) -> None:
        """Give later connections another state, unless they have it. No call may be pending."""
        if handshake is not self._handshake:
            self.disconnect("the connection's state has changed")
            self._handshake = handshake

    def listen_at(self, slot: int) -> None:
        """Go to the shard that has a slot, for a subscription. No call may be in flight."""
        if self.route.choose_slot(slot, self.topology):
            self._members = []

    def drop_unconnected_session(self) -> None:
        """Let an idle session expire, if only its renewal needs a new connection."""
        queue = self.call_queue
        if self._links or self.listening or queue.is_empty or not (queue.session and queue.session.is_idle):
            return
        if all(call.then is not None for call in queue.queued()):
            queue.session = None
            queue.give_up("the session was dropped")

    def in_flight(self) -> list[Call]:
        """Return the calls that await replies."""
        return [call for call, _ in self._in_flight() if not call.done]

    def awaits(self, number: int) -> bool:
        """Tell whether anything is expected on a connection."""
        link = self._links.get(number)
        return link is not None and bool(link.sent or link.greetings or self.listening)

    def _refused(self, link: Link, call: Call, error: ErrorReply, again: list[Call]) -> None:
        if error.text.startswith(_OF_SLOTS) and (error.by_node or not (link.tag or call.command.runs_script)):
            self._asks = self._asks or [ASK_FOR_TAG]
            if error.text == CROSS_SLOT.text:
                call.is_open = False  # the session has no reply, and no attempt can run from now on
                if call.command.slot >= NO_SLOT and slots_named(call.command) is None:
                    error = ErrorReply(error.text)  # the router has nothing to learn, so this is final
        ClerkCore._refused(self, link, call, error, again)
