"""Sends a client's change of the users or functions to home, which orders them all (rule D6)."""

from __future__ import annotations

import hashlib
from functools import partial
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.protocol.wrappers import unwrap_once
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import Request
from balsadb.shards.surroundings import Surroundings

ASK_SECONDS: Final = 2.0
PAUSE_MS: Final = 50
_FINAL: Final = b"ERR ", b"OOM "
"""Begins a refusal of home that no retry changes."""


class Forwarding:
    """Repeats each request at home's nodes in turn, until one answers or the request times out."""

    def __init__(self, replica: Replica, surroundings: Surroundings) -> None:
        self._replica = replica
        self._requests = replica.queues.shards
        self._surroundings = surroundings
        self._nonces: dict[Request, bytes] = {}
        self._in_flight: set[Request] = set()
        self._count = self._failures = self._resume_ms = 0

    def step(self, shards: ShardMap, now_ms: int) -> None:
        """Send the requests that are not in flight."""
        self._nonces = {
            one: self._nonces.get(one) or self._make_nonce(one) for one in self._requests.for_home
        }
        servers = shards.shards[0].servers
        for request, nonce in self._nonces.items():
            is_due = request not in self._in_flight and now_ms >= self._resume_ms
            if is_due and servers and self._has_session(request.commands[0]):
                self._in_flight.add(request)
                user, born, _ = request.asker or (DEFAULT, 0, 0)
                words = [
                    b"RAFT",
                    b"SHARD",
                    b"AS",
                    nonce,
                    user,
                    b"%d" % born,
                    *unwrap_once(request.commands[0]),
                ]
                done = partial(self._told, request, self._failures, now_ms)
                self._surroundings.ask(servers[self._failures % len(servers)], words, ASK_SECONDS, done)

    def _has_session(self, argv: list[bytes]) -> bool:
        """Tell whether a command needs no session, or this node knows it.

        Otherwise this node lags, or the session has expired with its record of a run before the split.
        """
        sessions = self._replica.machine.state.sessions
        return unwrap_once(argv) is argv or sessions.awaits(argv[1], integer(argv[2]) or 0) is not None

    def _make_nonce(self, request: Request) -> bytes:
        """Return what names a command at home. A retry in the client's session has the same, anywhere."""
        argv, replica = request.commands[0], self._replica
        self._count += 1
        in_session = unwrap_once(argv) is not argv
        process = replica.configuration.cluster_id, replica.view.id, replica.boot
        text = repr((request.asker, argv[1:3] if in_session else (process, self._count)))
        return hashlib.sha256(text.encode()).hexdigest().encode()

    def _told(self, request: Request, failures: int, asked_ms: int, reply: Reply) -> None:
        self._in_flight.discard(request)
        if isinstance(reply, list) and len(reply) == 1:
            self._requests.answer_forwarded(request, reply[0])
        elif isinstance(reply, ErrorReply) and reply.text.startswith(_FINAL):
            self._requests.answer_forwarded(request, reply)
        else:
            self._failures, self._resume_ms = max(self._failures, failures + 1), asked_ms + PAUSE_MS
        self._surroundings.wake()
