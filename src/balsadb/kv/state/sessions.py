"""Client sessions, which make a retried request run only once (Raft thesis 6.3; rules S1, S2).

Invariants, on every replica after the same entry:

* A session id consists of the client's nonce and the log position of the SESSION OPEN, so ids are never
  reused.
* A sequence number runs at most once per session: only if the session is alive, the number is at or above the
  session's *floor*, and the session has no record of the number. The record is stored before the next command
  runs, and stays until the floor passes its number.
* The floor is the largest `ack` argument of any ONCE in the session: the client has the replies below it.
* A session belongs to the user who opened it. Other users can't see it (rule S2), but `default` may close it.
  It ends with its user, so a later user of the same name can't see it either.
* No user can exhaust the capacity of other users, or that of `default`.
* A session ends by CLOSE, or one TTL of log time after its last activity, but no earlier than one TTL after
  the first entry of the latest term (rule S6). If its nonce allows eviction, only `EVICTABLE_IDLE_MS` of the
  TTL are guaranteed.
* From feature level 4 on, every reply is stored. The limits on memory refuse a command before it runs.
* Sizes and counts are bounded by constants, never by anything local to a node.

Sessions with the same TTL expire in the order of their last activity, so one queue per TTL replaces a sorted
index. TTLs are rounded up slightly to keep the number of queues small.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.protocol.reply_size import ITEM_BYTES, reply_bytes
from balsadb.kv.state.session_record import NOT_KEPT, CommandRecord, NotKept, RecentRecords
from balsadb.kv.state.session_types import StoredSession
from balsadb.protocol.errors import (
    SEQUENCE_BELOW,
    SEQUENCE_BEYOND,
    SESSION_EXPIRED,
    SESSION_LIVES,
    SESSION_OF_ANOTHER,
    SESSION_TABLE_FULL,
    SESSIONS_TOO_LARGE,
    USER_SESSIONS_FULL,
    USER_SESSIONS_TOO_LARGE,
)
from balsadb.protocol.limits import (
    EVICTABLE_IDLE_MS,
    EVICTABLE_NONCE,
    KEPT_BYTES_MAX,
    REPLIES_BYTES_MAX,
    SESSION_BYTES_MAX,
    SESSION_WINDOW,
    SESSIONS_BYTES_MAX,
    SESSIONS_MAX,
)
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, decode_reply, encode_reply
from balsadb.util.messagepack import Decoder

SEQUENCE_BYTES: Final = 200
"""Bytes charged to a session for each command that it remembers, excluding the reply. Changing this needs a
new feature level."""
SMALL_REPLY_BYTES: Final = 512
"""Below feature level 4, replies up to this size are kept even if the session is full. Error replies must be
kept, or the retry of a failed command would get `REPLY_NOT_KEPT`, which says that the command was done."""
TTL_STEPS: Final = 16
"""Session TTLs are rounded up to one of this many values between one power of two and the next."""
_OK_BYTES: Final = reply_bytes(OK)
"""The size of the reply OK, precomputed because almost all stored replies are OK."""
_OK: Final = OK  # a module-level alias: mypyc looks up an imported name on every use
_NEVER: Final = 2**63
_NEW: Final = 0
"""The initial `Session.epoch`. A session is modified in place only if its epoch is the number of the next
checkpoint. Those numbers start at 1, so the first change copies the session."""

_KEPT_FOR_DEFAULT: Final = 4
"""A quarter of the session limits is reserved for the user `default`, so that the operator's clients are
never locked out."""

_SESSION_SHARE: Final = 4
"""One session may hold a quarter of what is still free of `KEPT_BYTES_MAX`: a fifth of it all, if alone."""

_EVICTION_SHARE: Final = 4
"""Sessions are evicted above a quarter of a limit, which is before any user's quota refuses one."""
_EVICTIONS_MAX: Final = 4_096
"""Bounds the work of one command. Many small sessions may be older than those that hold the memory."""

_Revision = tuple[int, int]
"""Log index, and position in the entry's batch."""


class Session:
    """One session. It is copy-on-write: once a checkpoint holds it, changes go to a copy."""

    __slots__ = ("bytes", "done", "epoch", "floor", "heard", "heard_ms", "id", "nonce", "owner", "ttl_ms")

    def __init__(self, id: bytes, nonce: bytes, ttl_ms: int, owner: bytes = b"") -> None:
        self.id = id
        self.nonce = nonce
        self.ttl_ms = ttl_ms
        self.owner = owner
        """Name of the user who opened the session; empty for `default`."""
        self.heard_ms = 0
        """Log time of the last activity."""
        self.heard: _Revision = (0, 0)
        """Log index and batch position of the last activity. This is unique, so it orders the sessions."""
        self.floor = 1
        """Sequence numbers below this are acknowledged: their records are gone, and they are rejected."""
        self.done: dict[int, CommandRecord] = {}
        """Records of executed commands, by sequence number."""
        self.bytes = 0
        """Total bytes charged for the command records in `done`."""
        self.epoch = _NEW

    def guaranteed_ms(self) -> int:
        """Return how long the session lasts without activity, however many others there are."""
        return min(self.ttl_ms, EVICTABLE_IDLE_MS) if self.nonce.startswith(EVICTABLE_NONCE) else self.ttl_ms

    def copy(self) -> Session:
        """Return a mutable copy."""
        copy = Session(self.id, self.nonce, self.ttl_ms, self.owner)
        copy.heard_ms, copy.heard, copy.floor = self.heard_ms, self.heard, self.floor
        copy.done, copy.bytes = dict(self.done), self.bytes
        return copy

    def encode(self) -> bytes:
        """Return the form of the session on disk and in digests."""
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
    """One user's usage of the session limits."""

    __slots__ = ("bytes", "ids")

    def __init__(self) -> None:
        self.ids: dict[bytes, None] = {}
        """Ids of the user's sessions, in insertion order."""
        self.bytes = 0
        """Total bytes charged for the command records of the user's sessions."""


_ENCODER: Final = msgspec.msgpack.Encoder()


def _may_grow(own: int, all: int, limit: int) -> bool:
    """Tell whether a user other than `default` may use more of a session limit.

    `own` is this user's usage, and `all` is the usage of all users. A user may hold as much as is still free,
    not counting the reserve for `default`: one user gets half, two get a third each, and so on. Callers
    always allow a user's first session, and a first command in it.
    """
    return own < limit - limit // _KEPT_FOR_DEFAULT - all


def round_up(ttl_ms: int) -> int:
    """Round a session's TTL up by at most one sixteenth, so that few distinct TTLs need an expiry queue."""
    step = 1 << max(0, ttl_ms.bit_length() - TTL_STEPS.bit_length())
    return -(-ttl_ms // step) * step


class Sessions:
    """All live sessions. `clock` must be called before each entry is applied."""

    def __init__(self) -> None:
        self.term_ms = 0
        """Log time of the first entry of the latest term. Part of the replicated state."""
        self.caller = b""
        """Name of the user whose commands are running; empty for `default`."""
        self.by_user = False
        """True from feature level 3 on, where each user has a session quota and a deleted
        user's sessions end."""
        self._shares: dict[bytes, Share] = {}
        """Usage of each user that has sessions, except `default`."""
        self._now_ms = 0
        self._by_id: dict[bytes, Session] = {}
        self._by_nonce: dict[bytes, Session] = {}
        self._queues: dict[int, OrderedDict[bytes, Session]] = {}
        """For each TTL, its sessions in the order of their last activity."""
        self._evictable: OrderedDict[bytes, Session] = OrderedDict()
        """The sessions that may be evicted, in the order of their last activity."""
        self._latest: Session | None = None
        """The session that the current entry has renewed last. It is alive, at the end of its queue, and in
        no checkpoint."""
        self.ack_word = b""
        self.ack = 0
        """A recent `ack` of ONCE, which a pipeline's commands share, and its value. Not replicated, so the
        value must follow from that word alone (rule S4)."""
        self._quiet_until_ms = _NEVER
        """Lower bound of the next session expiry. Activity and new terms only postpone expiry."""
        self.bytes = 0
        """Total size charged for the command records of all sessions."""
        self.newest = RecentRecords()
        """Creates the sessions' records of executed commands, and defers computing their checksums."""
        self._changes: dict[bytes, Session | None] = {}
        self.changed_bytes = 0
        """Approximate size of the changes since the last checkpoint, without large replies. Those are in
        memory with or without a checkpoint, and most are acknowledged before the next one."""
        self._epoch = _NEW + 1

    def __len__(self) -> int:
        return len(self._by_id)

    # ------------------------------------------------------------------- time

    def clock(self, now_ms: int, new_term: bool) -> None:
        """Set log time for the entry being applied. `new_term` says that it is the first of its term."""
        self._now_ms = now_ms
        self._latest = None
        if new_term:
            self.term_ms = now_ms

    def _end_ms(self, session: Session) -> int:
        # A session's TTL restarts at the first entry of each Raft term (rule S6).
        return (session.heard_ms if session.heard_ms > self.term_ms else self.term_ms) + session.ttl_ms

    def next_deadline_ms(self) -> int | None:
        """Return when the next session expires if it stays idle; None if there are no sessions."""
        ends = [self._end_ms(next(iter(queue.values()))) for queue in self._queues.values()]
        return min(ends, default=None)

    def expire(self, index: int, now_ms: int, limit: int) -> int:
        """Remove up to `limit` expired sessions; return how many."""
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

    def evict(self) -> None:
        """While sessions take too much room, end the evictable one that has been idle the longest."""
        for _ in range(min(_EVICTIONS_MAX, len(self._evictable))):
            if len(self) * _EVICTION_SHARE <= SESSIONS_MAX and self.bytes * _EVICTION_SHARE <= KEPT_BYTES_MAX:
                return
            session = next(iter(self._evictable.values()))
            if max(session.heard_ms, self.term_ms) + EVICTABLE_IDLE_MS > self._now_ms:
                return
            self._remove(session)

    # --------------------------------------------------------------- commands

    def open(self, nonce: bytes, ttl_ms: int, revision: _Revision) -> bytes | ErrorReply:
        """Return the id of the living session with this nonce, or of a new one (rule S1)."""
        session = self._by_nonce.get(nonce)
        if session is not None and self._end_ms(session) > self._now_ms:
            if session.owner != self.caller:
                return SESSION_OF_ANOTHER
            self._touch(session, revision)
            return session.id
        if session is not None:
            # The session with this nonce has expired, but active expiry has not removed it yet.
            self._remove(session)
        if len(self._by_id) >= SESSIONS_MAX:
            return SESSION_TABLE_FULL
        own = self._shares.get(self.caller) if self.by_user else None
        if own is not None and not _may_grow(len(own.ids), len(self._by_id), SESSIONS_MAX):
            return USER_SESSIONS_FULL
        # The id includes the position in the batch, so that two sessions opened by one log entry differ too.
        session = Session(b"%b-%d-%d" % (nonce, *revision), nonce, round_up(ttl_ms), self.caller)
        session.heard_ms, session.heard = self._now_ms, revision
        self._put(session)
        self._latest = session
        self._write(session)
        self._quiet_until_ms = min(self._quiet_until_ms, self._end_ms(session))
        return session.id

    def keep_alive(self, id: bytes, revision: _Revision, ack: int = 0) -> ErrorReply | None:
        """Restart a session's TTL and drop its records below `ack`; return the error if it is not alive."""
        session = self._living(id)
        if session is None:
            return SESSION_EXPIRED
        session = self._touch(session, revision)
        if ack > session.floor:
            self._raise_floor(session, ack)
        return None

    def close(self, id: bytes) -> ErrorReply | None:
        """Close a session; return the error reply if another user owns it. An unknown id is no error."""
        session = self._by_id.get(id)
        if session is not None and (session.owner == self.caller or (self.by_user and not self.caller)):
            self._remove(session)
        elif session is not None and self._end_ms(session) > self._now_ms:
            return SESSION_LIVES
        return None

    def follow_users(self, created_indexes: dict[bytes, int]) -> None:
        """Switch to ending a user's sessions when the user is deleted, and end those of users already
        deleted.

        Below feature level 3 a session belongs to any user with its owner's name. `created_indexes` maps
        each user's name to the log index at which the user was created.
        """
        self.by_user = True
        for owner in list(self._shares):
            self.end_former(owner, created_indexes.get(owner, _NEVER))

    def end_former(self, owner: bytes, created_index: int) -> None:
        """End the sessions of deleted users named `owner`: those opened up to log index `created_index`."""
        share = self._shares.get(owner)
        if share is None or not self.by_user:
            return
        for id in list(share.ids):
            # The id contains the log index at which the session was opened.
            if int(id.rsplit(b"-", 2)[1]) <= created_index:
                self._remove(self._by_id[id])

    def describe(self, id: bytes) -> Reply:
        """Return the reply of SESSION INFO."""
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

    def awaits(self, id: bytes, sequence: int) -> Session | None:
        """Return a session, without renewing it, if this sequence number may still run in it."""
        session = self._by_id.get(id)
        return None if session is None or sequence < session.floor or sequence in session.done else session

    def has_run(self, id: bytes, sequence: int) -> bool:
        """Tell whether a session exists in which this sequence number can't run again."""
        return id in self._by_id and self.awaits(id, sequence) is None

    def attempt(
        self, id: bytes, sequence: int, ack: int, revision: _Revision, keeps_all: bool
    ) -> Session | CommandRecord | ErrorReply:
        """Return the session if a ONCE should run now, its record if it has run, or else an error (rule S2).

        After the command has run, `keep` must be called before anything else runs. `keeps_all` is True from
        feature level 4 on.
        """
        session = self._latest
        if session is not None and session.id == id and session.owner == self.caller:
            session.heard = revision
        else:
            session = self._living(id)
            if session is None:
                return SESSION_EXPIRED
            session = self._touch(session, revision)
        if ack > session.floor:
            self._raise_floor(session, ack)
        if sequence < session.floor:
            return SEQUENCE_BELOW
        if sequence - session.floor >= SESSION_WINDOW:
            return SEQUENCE_BEYOND
        noted = session.done.get(sequence)
        if noted is not None:
            return noted
        if keeps_all and self.bytes * (_SESSION_SHARE + 1) < KEPT_BYTES_MAX:
            return session  # all sessions together hold less than any one of them may
        return self._refuse_growth(session, sequence, keeps_all) or session

    def _refuse_growth(self, session: Session, sequence: int, keeps_all: bool) -> ErrorReply | None:
        """Return the error reply if a session, its user or all sessions hold too much for another command."""
        if keeps_all:
            # The lowest number is exempt from the session's share: nothing above it can be acknowledged
            # until it has run.
            is_greedy = (
                sequence > session.floor and session.bytes * _SESSION_SHARE > KEPT_BYTES_MAX - self.bytes
            )
            if is_greedy or self.bytes >= KEPT_BYTES_MAX:
                return SESSIONS_TOO_LARGE
        elif self.bytes >= SESSIONS_BYTES_MAX:
            return SESSIONS_TOO_LARGE
        own = self._shares.get(session.owner) if self.by_user else None
        # Below level 4, no session stores large replies above `REPLIES_BYTES_MAX`. To leave room for other
        # users' replies, a user's quota is then a share of that limit, not of `SESSIONS_BYTES_MAX`.
        limit = KEPT_BYTES_MAX if keeps_all else REPLIES_BYTES_MAX
        if own is not None and own.bytes and not _may_grow(own.bytes, self.bytes, limit):
            return USER_SESSIONS_TOO_LARGE
        return None

    def keep(
        self, session: Session, sequence: int, checksum: bytes, position: int, reply: Reply, keeps_all: bool
    ) -> int:
        """Record an executed command and its reply in its session; return the bytes charged.

        An empty `checksum` stands for that of the command at `position` in the current entry. Unless
        `keeps_all`, a large reply that does not fit is left out.
        """
        size = _OK_BYTES if reply is _OK else ITEM_BYTES if type(reply) is int else reply_bytes(reply)
        kept: Reply | NotKept = reply
        if size > SMALL_REPLY_BYTES:
            if keeps_all:
                self.changed_bytes -= size - SMALL_REPLY_BYTES
            elif session.bytes + size > SESSION_BYTES_MAX or self.bytes + size > REPLIES_BYTES_MAX:
                kept = NOT_KEPT
                size = 0
        size += SEQUENCE_BYTES
        note = CommandRecord(checksum, kept, size) if checksum else self.newest.note(position, kept, size)
        session.done[sequence] = note
        self.changed_bytes += size
        session.bytes += size
        self.bytes += size  # `_charge`, inlined
        if session.owner:
            self._shares[session.owner].bytes += size
        return size

    # ------------------------------------------------------------------ inside

    def _living(self, id: bytes) -> Session | None:
        session = self._by_id.get(id)
        if session is None or session.owner != self.caller or self._end_ms(session) <= self._now_ms:
            return None
        return session

    def _touch(self, session: Session, revision: _Revision) -> Session:
        """Restart a session's TTL, and return it for modification; a copy if a checkpoint may hold it."""
        if session.epoch != self._epoch:
            session = session.copy()
            self._put(session)
            self._write(session)
        session.heard_ms, session.heard = self._now_ms, revision
        self._queues[session.ttl_ms].move_to_end(session.id)
        if session.id in self._evictable:
            self._evictable.move_to_end(session.id)
        self._latest = session
        return session

    def _raise_floor(self, session: Session, floor: int) -> None:
        done = session.done
        if done:
            freed = 0
            end = session.floor + SESSION_WINDOW
            for sequence in range(session.floor, floor if floor < end else end):
                noted = done.pop(sequence, None)
                if noted is not None:
                    freed += noted.size
                    noted.wanted = False
            session.bytes -= freed
            self._charge(session, -freed)
        session.floor = floor

    def _charge(self, session: Session, change: int) -> None:
        """Add a change in a session's size to the total and to its user's share."""
        self.bytes += change
        if session.owner:
            self._shares[session.owner].bytes += change

    def _put(self, session: Session) -> None:
        if session.owner:
            self._shares.setdefault(session.owner, Share()).ids[session.id] = None
        self._by_id[session.id] = self._by_nonce[session.nonce] = session
        self._queues.setdefault(session.ttl_ms, OrderedDict())[session.id] = session
        if session.nonce.startswith(EVICTABLE_NONCE):
            self._evictable[session.id] = session

    def _write(self, session: Session) -> None:
        session.epoch = self._epoch
        self._changes[session.id] = session
        # Counted in full, one large reply would trigger a checkpoint at each command of its session.
        self.changed_bytes += len(session.id) + SEQUENCE_BYTES + min(session.bytes, SESSION_BYTES_MAX)

    def _remove(self, session: Session) -> None:
        self._latest = None
        del self._by_id[session.id], self._by_nonce[session.nonce]
        queue = self._queues[session.ttl_ms]
        del queue[session.id]
        if not queue:
            del self._queues[session.ttl_ms]
        self._evictable.pop(session.id, None)
        self._charge(session, -session.bytes)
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
        """Number of sessions changed since the last checkpoint."""
        return len(self._changes)

    def freeze(self) -> dict[bytes, Session | None]:
        """Return the sessions changed since the last checkpoint, by id; None for a session that has ended.

        The returned sessions are immutable from now on: a later change makes a copy.
        """
        changes, self._changes, self.changed_bytes = self._changes, {}, 0
        self._epoch += 1
        self._latest = None
        return changes

    @classmethod
    def load(
        cls, stored: Iterable[tuple[bytes, bytes]], now_ms: int, term_ms: int, by_user: bool
    ) -> Sessions:
        """Decode the stored sessions. Raises LocalFault if one is corrupt.

        Loading 100,000 sessions takes half a second, so a running node does it in a worker thread.
        """
        loaded = cls()
        loaded._now_ms, loaded.term_ms, loaded.by_user = now_ms, term_ms, by_user
        sessions = [decode_session(id, data) for id, data in stored]
        sessions.sort(key=lambda session: session.heard)
        for session in sessions:
            loaded._put(session)
            loaded._charge(session, session.bytes)
        loaded._quiet_until_ms = loaded.next_deadline_ms() or _NEVER
        return loaded

    def sorted_items(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all sessions, encoded, in the order of their ids."""
        for id in sorted(self._by_id):
            yield id, self._by_id[id].encode()


_DECODER: Final = Decoder(StoredSession)


def decode_session(id: bytes, data: bytes) -> Session:
    """Decode a stored session. Raises LocalFault if it is corrupt."""
    try:
        stored = _DECODER.decode(data)
        session = Session(id, stored.nonce, stored.ttl_ms, stored.owner)
        session.heard_ms, session.heard = stored.heard_ms, (stored.heard_index, stored.heard_position)
        session.floor = stored.floor
        for sequence, checksum, *kept in stored.done:
            reply = decode_reply(kept[0]) if kept else NOT_KEPT
            size = SEQUENCE_BYTES + (0 if isinstance(reply, NotKept) else reply_bytes(reply))
            session.done[sequence] = CommandRecord(checksum, reply, size)
            session.bytes += size
    except (msgspec.MsgspecError, TypeError, ValueError, IndexError) as error:
        raise LocalFault(f"the session {id!r} in the state can't be read: {error}") from error
    return session
