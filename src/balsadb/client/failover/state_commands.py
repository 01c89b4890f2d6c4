"""The commands that read or change the state of a connection, such as AUTH, SUBSCRIBE and WATCH."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.position import SubscriberPosition
from balsadb.client.failover.replies import (
    Pending,
    has_failed,
    last_reply,
    leading_replies,
)
from balsadb.client.failover.routes import (
    name_of,
)
from balsadb.client.failover.state import SUBSCRIBING
from balsadb.client.failover.transaction import OK
from balsadb.client.protocol.encoding import Kind, unchecked
from balsadb.client.protocol.error_classes import is_of_watch_limit
from balsadb.protocol.command_slots import NO_REVISION
from balsadb.resp.decode import encode_command
from balsadb.resp.frames import decode_frame

_SUBSCRIBING: Final = unchecked(Kind.READ, [b"CLERK", b"SUBSCRIBING"])


class StateCommands:
    """Runs each such command alone, and follows its effect in the `ConnectionState`."""

    def __init__(
        self,
        pipeline: Pipeline,
        position: SubscriberPosition,
        follow_client: Callable[[list[bytes], bytes], None],
    ) -> None:
        """`follow_client` gets each CLIENT command that has succeeded, and its reply."""
        self._pipeline = pipeline
        self._policy = pipeline.policy
        self._core = pipeline.core
        self._replies = pipeline.replies
        self._state = pipeline.state
        self._position = position
        self._follow_client = follow_client
        self.is_unsubscribing = False
        """True while the node may make an UNSUBSCRIBE wait for earlier messages."""

    def reset(self) -> None:
        """Run RESET."""
        self._state.apply([b"RESET"])
        self._position.forget()
        self._pipeline.take_caching()
        self._replies.reset_mode()
        self._core.disconnect("RESET", drop_session=True)  # it belongs to a user, and expires by itself
        self._pipeline.follow_state()
        self._replies.say(b"+RESET\r\n")

    def subscribe(self, argv: list[bytes]) -> None:
        """Run a command of `SUBSCRIBING`."""
        command = unchecked(Kind.READ, argv)
        command.led = self._state.confirmations(argv) - 1
        if not self._state.resp3:
            self._core.end_session(self._policy.now)  # it could not be renewed
        self._pipeline.take_caching()
        self._core.listen_at(self._state.slot_of_channels(argv))
        call = self._policy.submit(command)
        self._pipeline.run_alone(call, partial(self._subscribed, argv))
        self._position.begin(argv, call, self._policy.now)
        self._state.begin(b"SUBSCRIBE")
        self.is_unsubscribing = not _subscribes(argv)

    def announce_subscription(self) -> None:
        """End that wait if a SUBSCRIBE is queued behind it, as that would on a connection to a node."""
        if any(_subscribes(argv) for argv in reversed(self._pipeline.queued)):
            self.is_unsubscribing = False
            self._policy.submit(_SUBSCRIBING)  # its reply is ignored

    def _subscribed(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        self.is_unsubscribing = False
        call = pending.call
        replies = [*leading_replies(call), last_reply(call)]
        if has_failed(call):
            self._pipeline.end()
        is_refused = len(replies) <= call.command.led or all(one[0] == 0x2D for one in replies)
        if has_failed(call) or is_refused:
            replies = replies if pending.shows and not has_failed(call) else pending.reply()
        elif len(argv) == 1:
            self._state.apply(argv)
        else:  # a node may refuse single channels
            self._state.apply([argv[0], *[one for one, reply in zip(argv[1:], replies) if reply[0] != 0x2D]])  # noqa: B905
        messages = self._position.end(has_failed(call) or is_refused)
        if messages is None:
            self._core.disconnect("a subscription was refused")
        self._pipeline.follow_state()
        return replies + (messages or [])

    def run(self, name: bytes, argv: list[bytes]) -> None:
        """Run any other command that may read or change the state."""
        self._state.begin(name)
        if logs_in(name, argv):
            self._core.end_session(self._policy.now)  # it belongs to the present user
        if name != b"CLIENT":
            self._pipeline.take_caching()
        self._core.allow_any_shard(self._state.suits_any_shard(argv))
        then = partial(self._changed, argv)
        sent = argv
        if name == b"WATCH":
            then = partial(self._watched, argv)
        elif name == b"CLIENT" and len(argv) == 3 and name_of(argv[1]) == b"REPLY":
            mode = name_of(argv[2])
            if mode in (b"ON", b"OFF", b"SKIP"):  # the node only checks the permission
                then = partial(self._chose_replies, mode)
                sent = [b"CLIENT", b"REPLY", b"ON"]
        command = unchecked(Kind.READ, sent)
        if name == b"WATCH" and not self._state.watched:
            command.pin = self._state.begin_watches()
        self._pipeline.run_alone(self._policy.submit(command), then)

    def select_silently(self, argv: list[bytes]) -> None:
        """Run a SELECT whose reply the client has already."""
        call = self._policy.submit(unchecked(Kind.READ, argv))
        self._pipeline.run_alone(call, partial(self._changed, argv), shows=False)

    def _changed(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        if has_failed(call):
            self._pipeline.end()  # the next commands would run with a state that the client does not expect
        elif call.error is None:
            self._state.apply(argv)
            if name_of(argv[0]) == b"CLIENT":
                self._follow_caching(argv)
                self._follow_client(argv, call.reply)
        self._pipeline.follow_state()
        return pending.reply()

    def _follow_caching(self, argv: list[bytes]) -> None:
        if name_of(argv[1]) == b"CACHING":
            self._pipeline.keep_caching(encode_command(argv))
        elif name_of(argv[1]) == b"TRACKING":
            self._pipeline.take_caching()

    def _watched(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        keys = list(dict.fromkeys(argv[1:]))
        revisions: Any = None if call.error else decode_frame(call.reply)
        if isinstance(revisions, list):
            self._state.watch(keys, revisions)
        elif has_failed(call) or is_of_watch_limit(call.refusal):
            self._state.watch(keys[:1], [NO_REVISION])
            self._core.disconnect("a WATCH has failed")
        self._pipeline.follow_state()
        return pending.reply(OK if isinstance(revisions, list) else b"")

    def _chose_replies(self, mode: bytes, pending: Pending) -> list[bytes]:
        if pending.call.error is not None:
            return pending.reply()
        self._replies.set_mode(mode)
        return [OK] if mode == b"ON" else []


def _subscribes(argv: list[bytes]) -> bool:
    change = SUBSCRIBING.get(name_of(argv[0]))
    return change is not None and change[1]


def logs_in(name: bytes, argv: list[bytes]) -> bool:
    """Tell whether a command may change the connection's user."""
    return name == b"AUTH" or (name == b"HELLO" and len(argv) > 4)
