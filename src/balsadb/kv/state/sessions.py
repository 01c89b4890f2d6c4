"""Sessions: what makes a repeated request run once (thesis 6.3; rules S1, S2).

What holds at every moment, on every replica after the same entry:

    an id is made of the nonce and of where in the log it was made, so none is ever made twice a sequence
    number runs at most once in its session: it runs only while the session lives, it is at or above the floor
    and nothing is noted for it; what ran is noted before the next command runs, and the note stays until the
    floor has passed it the floor is the largest `ack` seen a session belongs to the user who opened it; other
    users don't find it (rule S2), but `default` may end it; it ends with its user, so a later user of the
    name does not find it no user can take the room of the others, and none that of `default` a session ends
    by CLOSE, or one ttl of log time after its last sign of life, and not earlier than one ttl after the first
    entry of the newest term (rule S6) bytes and counts are bounded by constants and by nothing that a node
    knows alone

Sessions with the same ttl end in the order of their signs of life, so a queue for each ttl replaces a sorted
index; a ttl is rounded up a little, so that there are few of them.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.protocol.errors import (
    REPLY_NOT_KEPT,
    SEQUENCE_BELOW,
    SEQUENCE_BEYOND,
    SEQUENCE_REUSED,
    SESSION_EXPIRED,
    SESSION_LIVES,
    SESSION_OF_ANOTHER,
    SESSION_TABLE_FULL,
    SESSIONS_TOO_LARGE,
    USER_SESSIONS_FULL,
    USER_SESSIONS_TOO_LARGE,
)
from balsadb.kv.protocol.limits import (
    REPLIES_BYTES_MAX,
    SESSION_BYTES_MAX,
    SESSION_WINDOW,
    SESSIONS_BYTES_MAX,
    SESSIONS_MAX,
)
from balsadb.kv.protocol.reply import OK, ErrorReply, MapReply, Reply, decode_reply, encode_reply
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.state.session_record import NOT_KEPT, CommandRecord, Newest, NotKept
from balsadb.kv.state.session_types import StoredSession
from balsadb.util.messagepack import Decoder

SEQUENCE_BYTES: Final = 200
"""What a sequence number counts for besides its reply. Part of the format level, as all limits."""
SMALL_REPLY_BYTES: Final = 512
"""Smaller replies are always kept, errors above all: "done, reply not kept" is not true of a refusal."""
TTL_STEPS: Final = 16
"""Steps of a ttl from one power of two to the next."""
_OK_BYTES: Final = reply_bytes(OK)
"""Known beforehand: nearly all replies are this one."""
_NEVER: Final = 2**63
_NEW: Final = 0
"""Era of a session that is in no checkpoint of this process."""

_KEPT_FOR_DEFAULT: Final = 4
"""A quarter of all room is for `default` alone, so that the operator and its Clerks are never locked out."""

_Revision = tuple[int, int]
"""Log index, and position in the entry's batch."""


class Session:
    """One session. Once a checkpoint has it, it is not changed any more: a copy takes its place."""

    __slots__ = ("bytes", "done", "era", "floor", "heard", "heard_ms", "id", "nonce", "owner", "ttl_ms")

    def __init__(self, id: bytes, nonce: bytes, ttl_ms: int, owner: bytes = b"") -> None:
        self.id = id
        self.nonce = nonce
        self.ttl_ms = ttl_ms
        self.owner = owner
        """Name of the user who opened it; empty for `default`."""
        self.heard_ms = 0
        """Log time of the last sign of life."""
        self.heard: _Revision = (0, 0)
        """Where in the log that was. No two sessions share it, so it orders them."""
        self.floor = 1
        """Smaller sequence numbers are forgotten and refused."""
        self.done: dict[int, CommandRecord] = {}
        """What ran, by sequence number."""
        self.bytes = 0
        """What all of `done` counts for."""
        self.era = _NEW

    def copy(self) -> Session:
        """Return the same session, to be changed."""
        copy = Session(self.id, self.nonce, self.ttl_ms, self.owner)
        copy.heard_ms, copy.heard, copy.floor = self.heard_ms, self.heard, self.floor
        copy.done, copy.bytes = dict(self.done), self.bytes
        return copy

    def encode(self) -> bytes:
        """Return the session as it stands on disk and in digests."""
        done = [
            (sequence, note.checksum)
            if isinstance(note.reply, NotKept)
            else (sequence, note.checksum, encode_reply(note.reply))
            for sequence, note in sorted(self.done.items())
        ]
        owner = (self.owner,) if self.owner else ()
        return _ENCODER.encode(
            (self.nonce, self.ttl_ms, self.heard_ms, *self.heard, self.floor, done, *owner)
        )


class Share:
    """What one user has of the room for sessions."""

    __slots__ = ("bytes", "ids")

    def __init__(self) -> None:
        self.ids: dict[bytes, None] = {}
        """Of the user's sessions, in the order in which they came."""
        self.bytes = 0
        """What their sequence numbers count for."""


_ENCODER: Final = msgspec.msgpack.Encoder()


def _may_grow(own: int, all: int, limit: int) -> bool:
    """Tell whether a user who is not `default` may have more of a room of which `all` is taken.

    As much as is still free: one user gets a half of it, two a third each, and so on. Every user may have a
    first session, and a first command in it.
    """
    return own < limit - limit // _KEPT_FOR_DEFAULT - all


def round_up(ttl_ms: int) -> int:
    """Return the ttl that a session gets: at most one sixteenth longer, and one of few."""
    step = 1 << max(0, ttl_ms.bit_length() - TTL_STEPS.bit_length())
    return -(-ttl_ms // step) * step


class Sessions:
    """All living sessions. Before an entry runs, `clock` must be told its time."""

    def __init__(self) -> None:
        self.term_ms = 0
        """Log time of the first entry of the newest term. Part of the state."""
        self.asker = b""
        """Name of the user whose commands run now; empty for `default`."""
        self.by_user = False
        """True as soon as all members know shares, and sessions that end with their user
        (`kv.protocol.features`)."""
        self._shares: dict[bytes, Share] = {}
        """Of the users that have sessions, without `default`."""
        self._now_ms = 0
        self._by_id: dict[bytes, Session] = {}
        self._by_nonce: dict[bytes, Session] = {}
        self._queues: dict[int, OrderedDict[bytes, Session]] = {}
        """By ttl, the sessions in the order of their last signs of life."""
        self._latest: Session | None = None
        """The session that was heard last, and so is the last of a queue already."""
        self._quiet_until_ms = _NEVER
        """No session ends before this; signs of life and new terms only move the ends on."""
        self.bytes = 0
        """What the sequence numbers of all sessions count for."""
        self.newest = Newest()
        """Gives the notes of commands."""
        self._changes: dict[bytes, Session | None] = {}
        self.changed_bytes = 0
        """What changed since the newest checkpoint, in bytes, about."""
        self._era = _NEW + 1

    def __len__(self) -> int:
        return len(self._by_id)

    # ------------------------------------------------------------------- time

    def clock(self, now_ms: int, new_term: bool) -> None:
        """Let it be `now_ms` by log time; with `new_term` an entry is the first of its term."""
        self._now_ms = now_ms
        if new_term:
            self.term_ms = now_ms

    def _end_ms(self, session: Session) -> int:
        return max(session.heard_ms, self.term_ms) + session.ttl_ms  # rule S6

    def next_deadline_ms(self) -> int | None:
        """Return when the next session ends, should nothing be heard of it; None without sessions."""
        ends = [self._end_ms(next(iter(queue.values()))) for queue in self._queues.values()]
        return min(ends, default=None)

    def expire(self, index: int, now_ms: int, limit: int) -> int:
        """End up to `limit` sessions whose time is over; return how many."""
        if now_ms < self._quiet_until_ms:
            return 0
        heads = [self._head(queue) for queue in self._queues.values()]
        heapq.heapify(heads)
        ended = 0
        while heads and heads[0][0] <= now_ms and ended < limit:
            session = heads[0][2]
            self._remove(session)
            ended += 1
            queue = self._queues.get(session.ttl_ms)
            if queue:
                heapq.heapreplace(heads, self._head(queue))
            else:
                heapq.heappop(heads)
        self._quiet_until_ms = heads[0][0] if heads else _NEVER
        return ended

    def _head(self, queue: OrderedDict[bytes, Session]) -> tuple[int, _Revision, Session]:
        session = next(iter(queue.values()))
        return self._end_ms(session), session.heard, session

    # --------------------------------------------------------------- commands

    def open(self, nonce: bytes, ttl_ms: int, revision: _Revision) -> bytes | ErrorReply:
        """Return the id of the living session with this nonce, or of a new one (rule S1)."""
        session = self._by_nonce.get(nonce)
        if session is not None and self._end_ms(session) > self._now_ms:
            if session.owner != self.asker:
                return SESSION_OF_ANOTHER
            self._hear(session, revision)
            return session.id
        if session is not None:
            self._remove(session)  # it is due and not removed yet
        if len(self._by_id) >= SESSIONS_MAX:
            return SESSION_TABLE_FULL
        own = self._shares.get(self.asker) if self.by_user else None
        if own is not None and not _may_grow(len(own.ids), len(self._by_id), SESSIONS_MAX):
            return USER_SESSIONS_FULL
        # With the position: two sessions that one batch opens must not share an id either.
        session = Session(b"%b-%d-%d" % (nonce, *revision), nonce, round_up(ttl_ms), self.asker)
        session.heard_ms, session.heard = self._now_ms, revision
        self._put(session)
        self._latest = session
        self._write(session)
        self._quiet_until_ms = min(self._quiet_until_ms, self._end_ms(session))
        return session.id

    def keep_alive(self, id: bytes, revision: _Revision) -> ErrorReply | None:
        """Note a sign of life, or return why not."""
        session = self._living(id)
        if session is None:
            return SESSION_EXPIRED
        self._hear(session, revision)
        return None

    def close(self, id: bytes) -> ErrorReply | None:
        """End a session, or return why it lives on; nothing when there is none."""
        session = self._by_id.get(id)
        if session is not None and (session.owner == self.asker or (self.by_user and not self.asker)):
            self._remove(session)
        elif session is not None and self._end_ms(session) > self._now_ms:
            return SESSION_LIVES
        return None

    def follow_users(self, births: dict[bytes, int]) -> None:
        """Let sessions end with their users from now on; until then they belong to any user of the name.

        `births` says of all users at which entry they were made.
        """
        self.by_user = True
        for owner in list(self._shares):
            self.end_former(owner, births.get(owner, _NEVER))

    def end_former(self, owner: bytes, born: int) -> None:
        """End the sessions of former users of a name, when an entry has made a new one."""
        share = self._shares.get(owner)
        if share is None or not self.by_user:
            return
        for id in list(share.ids):
            if int(id.rsplit(b"-", 2)[1]) <= born:  # where in the log it was opened
                self._remove(self._by_id[id])

    def describe(self, id: bytes) -> Reply:
        """Return what is known about a session."""
        session = self._living(id)
        if session is None:
            return SESSION_EXPIRED
        return MapReply(
            [
                (b"id", session.id),
                (b"ttl-ms", session.ttl_ms),
                (b"left-ms", self._end_ms(session) - self._now_ms),
                (b"floor", session.floor),
                (b"kept", len(session.done)),
                (b"kept-bytes", session.bytes),
            ]
        )

    def attempt(
        self, id: bytes, sequence: int, ack: int, note: CommandRecord, revision: _Revision
    ) -> tuple[Session | None, Reply]:
        """Return the session in which a command is to run now, or None and what to answer (rule S2).

        When it has run, `keep` must follow, before anything else runs.
        """
        session = self._living(id)
        if session is None:
            return None, SESSION_EXPIRED
        session = self._hear(session, revision)
        if ack > session.floor:
            self._raise_floor(session, ack)
        if sequence < session.floor:
            return None, SEQUENCE_BELOW
        if sequence >= session.floor + SESSION_WINDOW:
            return None, SEQUENCE_BEYOND
        noted = session.done.get(sequence)
        if noted is not None:
            noted.let_go()  # it may be asked for by thousands, and may be of a large command
            if noted.checksum != note.checksum:
                return None, SEQUENCE_REUSED
            reply = noted.reply
            return None, REPLY_NOT_KEPT if isinstance(reply, NotKept) else reply
        if self.bytes >= SESSIONS_BYTES_MAX:
            return None, SESSIONS_TOO_LARGE
        own = self._shares.get(session.owner) if self.by_user else None
        # By the bound for replies, so that there is always room for those of others.
        if own is not None and own.bytes and not _may_grow(own.bytes, self.bytes, REPLIES_BYTES_MAX):
            return None, USER_SESSIONS_TOO_LARGE
        return session, None

    def keep(self, session: Session, sequence: int, note: CommandRecord, reply: Reply) -> int:
        """Note that a command ran, with its reply as far as there is room for it; return the bytes."""
        size = _OK_BYTES if reply is OK else reply_bytes(reply)
        note.reply = reply
        full = session.bytes + size > SESSION_BYTES_MAX or self.bytes + size > REPLIES_BYTES_MAX
        if full and size > SMALL_REPLY_BYTES:
            note.reply, size = NOT_KEPT, 0
        size += SEQUENCE_BYTES
        note.size = size
        session.done[sequence] = note
        self.newest.ran(note)
        session.bytes += size
        self._weigh(session, size)
        self.changed_bytes += size
        return size

    # ------------------------------------------------------------------ inside

    def _living(self, id: bytes) -> Session | None:
        session = self._by_id.get(id)
        if session is None or session.owner != self.asker or self._end_ms(session) <= self._now_ms:
            return None
        return session

    def _hear(self, session: Session, revision: _Revision) -> Session:
        """Note a sign of life; return the session as it may be changed."""
        if session.era != self._era:
            session = session.copy()
            self._put(session)
            self._write(session)
        session.heard_ms, session.heard = self._now_ms, revision
        if session is not self._latest:
            self._queues[session.ttl_ms].move_to_end(session.id)
            self._latest = session
        return session

    def _raise_floor(self, session: Session, floor: int) -> None:
        done = session.done
        if done:
            freed = 0
            for sequence in range(session.floor, min(floor, session.floor + SESSION_WINDOW)):
                noted = done.pop(sequence, None)
                if noted is not None:
                    freed += noted.size
                    noted.wanted = False
            session.bytes -= freed
            self._weigh(session, -freed)
        session.floor = floor

    def _weigh(self, session: Session, change: int) -> None:
        """Note that a session takes more or less than it did."""
        self.bytes += change
        if session.owner:
            self._shares[session.owner].bytes += change

    def _put(self, session: Session) -> None:
        if session.owner:
            self._shares.setdefault(session.owner, Share()).ids[session.id] = None
        self._by_id[session.id] = self._by_nonce[session.nonce] = session
        self._queues.setdefault(session.ttl_ms, OrderedDict())[session.id] = session

    def _write(self, session: Session) -> None:
        session.era = self._era
        self._changes[session.id] = session
        self.changed_bytes += len(session.id) + SEQUENCE_BYTES + session.bytes

    def _remove(self, session: Session) -> None:
        del self._by_id[session.id], self._by_nonce[session.nonce]
        queue = self._queues[session.ttl_ms]
        del queue[session.id]
        if not queue:
            del self._queues[session.ttl_ms]
        self._weigh(session, -session.bytes)
        if session.owner:
            share = self._shares[session.owner]
            del share.ids[session.id]
            if not share.ids:
                del self._shares[session.owner]
        self._changes[session.id] = None
        self.changed_bytes += len(session.id)

    # ------------------------------------------------------- checkpoints and digests

    @property
    def changed(self) -> int:
        """Number of sessions changed since the newest checkpoint."""
        return len(self._changes)

    def freeze(self) -> dict[bytes, Session | None]:
        """Return the sessions changed since the checkpoint before, None for those that ended.

        They are not changed any more: a change makes a copy.
        """
        changes, self._changes, self.changed_bytes = self._changes, {}, 0
        self._era += 1
        return changes

    @classmethod
    def load(
        cls, stored: Iterable[tuple[bytes, bytes]], now_ms: int, term_ms: int, by_user: bool
    ) -> Sessions:
        """Return stored sessions. Raises LocalFault when they can't be read.

        100,000 of them take half a second, so while others wait this is done in a worker thread.
        """
        loaded = cls()
        loaded._now_ms, loaded.term_ms, loaded.by_user = now_ms, term_ms, by_user
        sessions = [decode_session(id, data) for id, data in stored]
        sessions.sort(key=lambda session: session.heard)
        for session in sessions:
            loaded._put(session)
            loaded._weigh(session, session.bytes)
        loaded._quiet_until_ms = loaded.next_deadline_ms() or _NEVER
        return loaded

    def sorted_items(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all sessions, encoded, in the order of their ids."""
        for id in sorted(self._by_id):
            yield id, self._by_id[id].encode()


_DECODER: Final = Decoder(StoredSession)


def decode_session(id: bytes, data: bytes) -> Session:
    """Return the session of `Session.encode`. Raises LocalFault for anything else."""
    try:
        stored = _DECODER.decode(data)
        session = Session(id, stored.nonce, stored.ttl_ms, stored.owner)
        session.heard_ms, session.heard = stored.heard_ms, (stored.heard_index, stored.heard_position)
        session.floor = stored.floor
        for sequence, checksum, *kept in stored.done:
            note = session.done[sequence] = CommandRecord(checksum)
            note.reply = decode_reply(kept[0]) if kept else NOT_KEPT
            note.size = SEQUENCE_BYTES + (0 if isinstance(note.reply, NotKept) else reply_bytes(note.reply))
            session.bytes += note.size
    except (msgspec.MsgspecError, TypeError, ValueError, IndexError) as error:
        raise LocalFault(f"the session {id!r} in the state can't be read: {error}") from error
    return session
