"""/events: what /status says, sent to the dashboard once a second as server-sent events.

    event: history    data: the samples of the last hour by node; at the beginning, and whenever another
                      member's history has arrived
    event: status     data: /status, plus the other members' figures in `peers`, each node's newest
                      samples in `samples`, and how each shard is in `shard_health`

Each event is encoded once for all streams, and only if there are readers. A slow reader is dropped. At the
stream limit, the oldest stream of the client address with the most streams is closed, and its browser
reconnects. A new reader is therefore never locked out.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import Any, Final

import msgspec
from aiohttp import web

from balsadb.raft.types import NodeId
from balsadb.server.runtime.periodic import Periodic
from balsadb.server.status.history import Samples
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.survey import Survey

STREAMS_MAX: Final = 8
"""Maximum number of concurrent streams; a new one beyond it evicts another."""
QUEUE_MAX: Final = 5
"""Maximum number of queued events per reader; a reader that exceeds it is dropped."""
PERIOD_SECONDS: Final = 1.0
RETRY_MS: Final = 1000
"""How long a browser waits before it reconnects to a closed event stream."""

_HEADERS: Final = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
}


class _Stream:
    """The event queue and connection of one reader."""

    __slots__ = ("host", "pieces", "transport")

    def __init__(self, request: web.Request) -> None:
        self.host = request.remote
        self.transport = request.transport
        self.pieces: asyncio.Queue[bytes | None] = asyncio.Queue(QUEUE_MAX)
        """The encoded events that are waiting to be sent. A None ends the stream."""

    def put(self, piece: bytes | None) -> None:
        """Queue an event; if the queue is full, abort the reader's connection."""
        try:
            self.pieces.put_nowait(piece)
        except asyncio.QueueFull:
            if self.transport is not None:
                self.transport.abort()  # unblocks the stream's handler, which is stuck in a write

    def end(self) -> None:
        """End the stream: gracefully if no events are queued, otherwise by aborting the connection."""
        if self.pieces.empty() or self.transport is None:
            self.put(None)
        else:
            self.transport.abort()


class Events:
    """The open `/events` streams of one node, which send its status to dashboards."""

    def __init__(self, introspection: Introspection, survey: Survey | None = None) -> None:
        self._introspection = introspection
        self._survey = survey
        self._histories = 0
        """How many histories of other members the readers have been sent."""
        self._streams: dict[_Stream, None] = {}
        self._publishing = Periodic("telling the dashboards", PERIOD_SECONDS, self._publish)
        self._stopped = False

    @property
    def readers(self) -> int:
        """Number of open streams."""
        return len(self._streams)

    async def follow(self, request: web.Request) -> web.StreamResponse:
        """Serve one reader until it leaves or the node stops."""
        if self._stopped:
            return web.Response(text="this node stops", status=503)
        if len(self._streams) >= STREAMS_MAX:
            self._make_room()
        stream = _Stream(request)
        self._streams[stream] = None
        try:
            response = web.StreamResponse(headers=_HEADERS)
            response.force_close()  # close the connection when the stream ends, instead of keeping it alive
            await response.prepare(request)
            stream.put(b"retry: %d\n" % RETRY_MS + self._history())
            if self._publishing.running:
                stream.put(self._status())
            else:
                self._publishing.start()
            with contextlib.suppress(ConnectionError):  # a browser may disconnect at any time
                while (piece := await stream.pieces.get()) is not None:
                    await response.write(piece)
                await response.write_eof()
            return response
        finally:
            self._streams.pop(stream, None)
            if not self._streams:
                self._rest()

    def _make_room(self) -> None:
        """End the oldest stream of the client address that has the most streams."""
        held = Counter(stream.host for stream in self._streams)
        most = max(held.values())
        oldest = next(stream for stream in self._streams if held[stream.host] == most)
        del self._streams[oldest]
        oldest.end()

    async def stop(self) -> None:
        """End all streams."""
        self._stopped = True
        self._rest()
        for stream in self._streams:
            stream.put(None)

    def _rest(self) -> None:
        self._publishing.stop()
        if self._survey is not None:
            self._survey.stop()

    def _publish(self) -> None:
        event = b""
        if self._survey is not None:
            self._survey.follow()
            if self._histories != self._survey.histories:
                self._histories = self._survey.histories
                event = self._history()
        event += self._status()
        for stream in self._streams:
            stream.put(event)

    def _history(self) -> bytes:
        return _event("history", self._samples(self._introspection.status()["id"], whole=True))

    def _status(self) -> bytes:
        status = self._introspection.status()
        samples = self._samples(status["id"], whole=False)
        if self._survey is not None:
            status["shard_health"] = self._survey.health(status, samples[status["id"]])
        peers = {} if self._survey is None else self._survey.facts()
        return _event("status", status | {"peers": peers, "samples": samples})

    def _samples(self, own: NodeId, whole: bool) -> dict[NodeId, Samples]:
        others = {} if self._survey is None else self._survey.samples(whole)
        return {**others, own: self._introspection.history.export(whole)}


def _event(name: str, data: Any) -> bytes:
    return b"event: %b\ndata: %b\n\n" % (name.encode(), msgspec.json.encode(data))
