"""A machine that has everything in memory beside one that restarts from its checkpoints with a tiny cache."""

from __future__ import annotations

import dataclasses
import math
import tracemalloc
from collections.abc import Callable
from contextlib import closing, nullcontext

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.apply.background import JOBS, STEP, Progress
from balsadb.kv.apply.blocking import awaited_by
from balsadb.kv.apply.cold_keys import Needs
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.pruning import may_be_stale
from balsadb.kv.apply.read_view import ReadView, may_be_long
from balsadb.kv.commands.needs import Need
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.kv.protocol.reply_size import value_bytes
from balsadb.kv.search.indexes.size import counted_bytes
from balsadb.kv.state.observations import Observations
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.headers import is_header
from balsadb.kv.store.key_encoding import generation_of, is_page
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.kv.store.pages import SEARCH_INDEX, Collection
from balsadb.kv.store.records import deadline_of
from balsadb.kv.store.usage import key_bytes
from balsadb.lua.runtime.limits import SCRIPT_STEPS
from balsadb.protocol.limits import LEGACY, Limits
from balsadb.protocol.reply import Blocked, ByProtocol, ErrorReply, Reply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.replica.applying.prefetch import ROUNDS_MAX, Prefetch
from balsadb.resp.encode import encode_reply
from balsadb.server.runtime.record_reader import read_rest
from balsadb.sim.commands import is_repeatable
from balsadb.sim.search.checker import SearchChecker
from balsadb.sim.search.model.corpus import State
from balsadb.storage.state.reading import KEYS_AT_ONCE
from cycles import no_cycles
from fuzz.commands.steps import LARGE_BYTES, LARGE_KEYS, Do, Step

LIMITS = dataclasses.replace(LEGACY, measured_keys=3, segment_texts=5, tail_texts=2, inline_bytes=24)
"""The current limits allow inputs that take seconds."""
CACHE_BYTES = 2_000
PREFETCH_BYTES = 50_000
REQUEST_STEPS_MAX = 8 * SCRIPT_STEPS
"""A transaction has the steps of four scripts, and as many for the elements that their commands look at."""
OWNERS_ENTRIES = 8
"""The check for owners reads every item, so it runs only after so many entries."""
SETTLING_STEPS_MAX = 1_000
COPIES = 16
"""Of what an entry writes and returns, with those that the fuzzer makes to compare it."""
DIFFERENT_LINES = 50
"""Two random samples with so many different lines are of a kind that does not repeat by chance."""
READ_ALL = {
    b"string": b"GET %b",
    b"hash": b"HGETALL %b",
    b"list": b"LRANGE %b 0 -1",
    b"set": b"SMEMBERS %b",
    b"zset": b"ZRANGE %b 0 -1",
    b"stream": b"XRANGE %b - +",
    b"ReJSON-RL": b"JSON.GET %b",
}


class Finding(Exception):
    """A promise is broken. The first argument names it."""


def require(holds: bool, promise: str, *details: object) -> None:
    if not holds:
        raise Finding(promise, *(repr(detail)[:400] for detail in details))


class Machines:
    """Both machines, and the log."""

    def __init__(self, limits: Limits = LIMITS) -> None:
        self._limits = limits
        self.checker = SearchChecker()
        self._state: State | None = None
        """That of the warm machine, while searches follow each other."""
        self.warm = StateMachine([1])
        self._base = MemoryBackend()
        self.cold = StateMachine([1], self._base, None, CACHE_BYTES)
        self.warm.scale_limits(self._limits)
        self.cold.scale_limits(self._limits)
        self._log: list[tuple[int, bytes, object]] = []
        """Time and payload of each entry, and all that the warm machine has shown of it."""
        self._long_reads: list[tuple[ReadView, list[bytes], bytes | None]] = []
        """Views of the cold machine, each with a read that has yet to run, and its reply if it is fixed."""
        self._may_share_pages = False

    def run(self, step: Step) -> list[Reply]:
        """Take a step, and return the replies to its commands. Raises Finding, or what a machine raises."""
        match step.do:
            case Do.ENTRY:
                replies = self._entry(step)
                self._finish_long_reads()
                self._check_structure(step)
                return replies
            case Do.READ:
                return [self._read(step.commands[0], step)]
            case Do.FREEZE:
                self.cold.freeze()
            case Do.WRITE:
                write_all(self.cold)
                require(not self._base.count_orphans(), "no orphaned value or patch")
            case Do.RESTART:
                self._restart()
            case Do.RECOUNT:
                counted, found = self.warm.databases.usage()[:2], recount(self.warm)
                require(counted == found, "exact sizes", counted, found)
                require(self.warm.databases.total_size == sum(found[0]), "exact total size")
            case Do.SETTLE:
                self._settle()
            case Do.SEARCH:
                self._check_search(step)
            case Do.AUDIT:
                require(self.warm.digest() == self.cold.digest(), "equal digests")
                for key in step.commands[0]:
                    self._check_usage(key, step)
        return []

    # ------------------------------------------------------------------ commands

    def _entry(self, step: Step) -> list[Reply]:
        if self._state is not None:
            self._state.close()
            self._state = None
        commands, index = list(step.commands), len(self._log) + 1
        askers = [SelectedCaller(0, len(commands), DEFAULT, 0, step.database)] if step.database else []
        sequence = self._next_sequence()
        payload = encode_batch(1, 1, sequence, commands, askers, max(3, self.warm.level))
        index_bytes = _index_bytes(self.warm) if step.measured else 0
        replies, shown = _apply(self.warm, index, step.time_ms, payload)
        self._log.append((step.time_ms, payload, shown))
        if step.prefetch:
            self._prefetch(lambda needs: self.cold.cold.of_entry(payload, (), None, needs), step.time_ms)
        if step.measured:
            self._follow_measured(index, index_bytes)
        else:
            self._follow(index, step.lone_reads)
        require(
            self.warm.spent <= 2 * (LEGACY.change_bytes + LEGACY.reply_bytes),
            "bounded writes",
            self.warm.spent,
        )
        ended_early = self._next_sequence() > sequence + 1
        if replies and isinstance(replies[-1], Blocked) and not ended_early:
            for machine in (self.warm, self.cold):
                _check_waits(machine, commands[-1], step.database, replies[-1])
        return replies

    def _check_structure(self, step: Step) -> None:
        """Check the warm machine, whose digest the cold one must have. An old level's COPY may do damage."""
        if self.warm.level < 7:
            self._may_share_pages |= any(word.upper() == b"COPY" for argv in step.commands for word in argv)
        if not self._may_share_pages:
            flaws = self.warm.statistics.flaws(with_owners=len(self._log) % OWNERS_ENTRIES == 0)
            require(not flaws, "a sound structure", *flaws)

    def _settle(self) -> None:
        """Run the steps that a leader would, and then those that it would once the log is quiet."""
        warm = self.warm
        if not warm.features.pruned_expiry_index or self._may_share_pages:
            return
        time_ms = warm.log_time_ms
        for begins_pass in (False, True):
            for _ in range(SETTLING_STEPS_MAX):
                next_ms = warm.store.deadlines.next_ms
                has_expired = next_ms is not None and next_ms <= time_ms
                is_quiet = begins_pass and may_be_stale(warm.databases, warm.store)
                progress = Progress(warm.databases, warm.state, warm.store, has_expired, is_quiet)
                if not (due := [[STEP, job.name, b"64"] for job in JOBS if job.is_due(progress)]):
                    break
                self._entry(step := Step(Do.ENTRY, tuple(due), 0, time_ms))
                self._check_structure(step)
                begins_pass = False
            require(not due, "background work ends", due)
        require(not (flaws := warm.statistics.flaws()), "a sound structure", *flaws)
        stale = warm.statistics.count_stale_expiry_entries()
        require(not stale, "no stale expiry entry", stale)

    def _next_sequence(self) -> int:
        """Return the sequence number of the next payload, which jumps after an entry that ended early."""
        origin = self.warm.origins.get(1)
        return 1 if origin is None else origin.last + 1

    def _follow(self, index: int, reads=()) -> None:
        """Let the cold machine apply an entry. Its `reads` must leave no trace."""
        time_ms, payload, expected = self._log[index - 1]
        _, shown = _apply(self.cold, index, time_ms, payload, reads)
        if reads:
            del shown["replies"]  # which include those of the reads
            for _, argv in reads:
                self.cold.read(argv)
            self.cold.read_transaction([argv for _, argv in reads])
            require(not self.cold.observed.failed_reads, "no read raises", self.cold.observed.failed_reads)
            self.cold.observed.messages.clear()
        for what, value in shown.items():
            require(value == expected[what], f"equal {what}", index, expected[what], value)

    def _follow_measured(self, index: int, index_bytes: int) -> None:
        """Do the same. It may hold some of the large values at a time, besides what it writes and returns.

        Any change of a collection may also read pages of the search indexes, which can have long tags.
        """
        tracemalloc.start()
        try:
            self._follow(index)
            held = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        allowed = len(LARGE_KEYS) * LARGE_BYTES * 3 // 4 + COPIES * self.cold.spent + 4 * index_bytes
        require(held <= allowed, "bounded memory", held, allowed)

    def _read(self, argv: list[bytes], step: Step) -> Reply:
        asked = [RUN_AS, DEFAULT, b"0", b"%d" % step.database, *argv] if step.database else argv
        if step.prefetch:
            self._prefetch(lambda needs: self.cold.cold.of_reads([asked], needs), 0)
        replies = []
        for machine in (self.warm, self.cold):
            machine.tell_time(step.time_ms)
            with nullcontext() if argv[0].upper().startswith((b"EVAL", b"FCALL")) else no_cycles():
                replies.append(reply := machine.read(asked))
            machine.state.scripts.take_steps()
            machine.observed.messages.clear()
            if isinstance(reply, Blocked):
                _check_waits(machine, argv, step.database, reply)
        warm, cold = map(encoded, replies)
        if is_repeatable(argv):
            require(warm == cold, "equal replies", warm, cold)
        elif isinstance(replies[0], list | ByProtocol) and b"RAND" in b"".join(argv).upper():
            self._check_samples(asked)
        if may_be_long(asked):
            self._long_reads.append((self.cold.open_view(), asked, warm if is_repeatable(argv) else None))
        return replies[0]

    def _finish_long_reads(self) -> None:
        """Read the views, whose state an entry or a checkpoint may have overtaken."""
        while self._long_reads:
            view, argv, expected = self._long_reads.pop()
            reply = encoded(_read_view(view, argv))
            require(expected in (reply, None), "equal long reads", argv, expected, reply)

    def _check_samples(self, argv: list[bytes]) -> None:
        """Require that a random read never repeats itself, if two of its samples have much not in common."""
        live = [encoded(self.cold.read(argv)) for _ in range(2)]
        first, second = (set(sample.split(b"\r\n")) for sample in live)
        if len(first ^ second) >= DIFFERENT_LINES:
            samples = [*live, *(encoded(_read_view(self.cold.open_view(), argv)) for _ in range(2))]
            samples.append(encoded(self.cold.read(argv)))
            require(len(set(samples)) == len(samples), "fresh samples", argv)
            self.checker.counts["large samples"] += 1
        self.cold.state.scripts.take_steps()
        self.cold.observed.messages.clear()

    def _prefetch(self, add_needs: Callable[[Needs], object], time_ms: int) -> None:
        """Read records in rounds, as `replica.applying.prefetch` has a node do it."""
        store, room = self.cold.store, PREFETCH_BYTES
        for _ in range(ROUNDS_MAX):
            needs = dict.fromkeys(self.cold.cold.due_keys(time_ms, 1), Need.HEADER)
            add_needs(needs)
            if not needs:
                return
            prefetch = Prefetch(needs, store.base, store.cache.evictions, room)
            records = read_rest(prefetch, [])
            sizes = sorted(len(record[0]) for record in records if record and not is_header(record))
            require(sum(sizes[:-KEYS_AT_ONCE]) <= PREFETCH_BYTES, "bounded prefetch", sum(sizes))
            store.prefetched(prefetch.keys[: len(records)], records, store.cache.evictions)
            room = prefetch.room

    def _check_search(self, step: Step) -> bytes:
        self._state = self._state or State(self.warm, step.database)
        replies = []
        for machine in (self.warm, self.cold):
            with no_cycles():
                reply = machine.read(step.question.signed(machine, step.database))
            raise_failed_read(machine.observed)
            if encoded(reply) not in replies:
                self.checker.check(step.question, reply, [self._state])
            replies.append(encoded(reply))
        require(replies[0] == replies[1] or "KNN" in step.question.features, "equal replies", *replies)
        return replies[0]

    def _check_usage(self, key: bytes, step: Step) -> None:
        usage = self._read([b"MEMORY", b"USAGE", key, b"SAMPLES", b"0"], step)
        if usage is None:
            return
        kind = self._read([b"TYPE", key], step).text
        content = self._read((READ_ALL[kind] % key).split(), step)
        if isinstance(content, ErrorReply):
            return
        size = len(encode_reply(content, True))
        require(usage >= value_bytes(content) // 2, "MEMORY USAGE counts the elements", key, usage, size)
        if kind == b"stream":
            size = len(encoded(self._read([b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"], step)))
        elif kind == b"hash" and (self.warm.next_deadline_ms or math.inf) <= self.warm.log_time_ms:
            return  # expired fields take memory until they are deleted, a few with each entry
        require(usage <= 64 * size + 2**16, "MEMORY USAGE counts only what is there", key, usage, size)

    # --------------------------------------------------------------- checkpoints

    def _restart(self) -> None:
        self._finish_long_reads()
        metadata = decode_metadata(self._base.data) if self._base.data else None
        self.cold = StateMachine([1], self._base, metadata, CACHE_BYTES)
        self.cold.scale_limits(self._limits)
        self._catch_up()

    def _catch_up(self) -> None:
        for index in range(self.cold.applied_index + 1, len(self._log) + 1):
            self._follow(index)


def write_all(machine: StateMachine) -> None:
    """Make a checkpoint, and write it after the earlier ones."""
    store = machine.store
    machine.freeze()
    while store.checkpoints:
        checkpoint = store.checkpoints[0]
        batch = store.base.batch()
        while store.key_count.count(checkpoint):
            pass
        for _ in checkpoint.build(batch):
            pass
        store.base.write(batch)
        machine.written(checkpoint)
    while store.cache.trim():
        pass


def _read_view(view: ReadView, argv: list[bytes]) -> Reply:
    with closing(view.store):
        reply = view.read(argv)
    raise_failed_read(view.space.observed)
    return reply


def raise_failed_read(observed: Observations) -> None:
    """Fail if a read has turned an exception into an error reply."""
    if observed.failed_reads:
        raise Finding("no read raises", observed.failed_reads.pop().traceback)


def _index_bytes(machine: StateMachine) -> int:
    values = (record[0] for _, record in machine.store.sorted_items())
    roots = [one for one in values if isinstance(one, Collection) and one.kind == SEARCH_INDEX]
    return sum(key_bytes(b"", root) for root in roots)


def recount(machine: StateMachine) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return each database's size and number of keys with a TTL, from its records."""
    databases = machine.databases
    sizes, volatile = [0] * DATABASES, [0] * DATABASES
    for name, record in machine.store.sorted_items():
        number = databases.find(generation_of(name))
        if number is not None and not is_page(name) and databases.is_measured(name):
            sizes[number] += key_bytes(name, record[0]) * databases.counts_bytes
            volatile[number] += deadline_of(record) > 0
        elif number is not None and isinstance(record[0], Collection) and databases.unmeasured is None:
            sizes[number] += counted_bytes(record[0]) * databases.counts_bytes  # a search index
    return tuple(sizes), tuple(volatile)


def _apply(
    machine: StateMachine, index: int, time_ms: int, payload: bytes, reads=()
) -> tuple[list[Reply], dict]:
    """Apply an entry; return its replies, and all of it on which nodes must agree."""
    machine.state.scripts.take_steps()
    outcome = machine.apply_commands(index, 1, time_ms, payload, reads)
    require(outcome.ran, "an entry runs")
    steps, messages = machine.state.scripts.take_steps(), machine.observed.messages
    shown = {
        "replies": [encoded(reply) for reply in outcome.replies],
        "messages": [
            (one.channel, one.content) for one in messages if b"keymiss" not in one.channel + one.content
        ],
        "bytes written": machine._space.spent,
        "checksums": machine.checksum,
    }
    if b"script ended because" not in b"".join(shown["replies"]):  # a step that is refused counts, too
        require(steps <= REQUEST_STEPS_MAX * len(outcome.replies), "bounded scripts", steps)
    messages.clear()
    return outcome.replies, shown


def encoded(reply: Reply) -> bytes:
    """Return a reply as clients of both protocols get it."""
    if isinstance(reply, Blocked):
        return b"waits %d ms for %r, or: %b" % (reply.timeout_ms, reply.argv, encoded(reply.otherwise))
    resp3 = encode_reply(reply, True)
    require(len(resp3) <= 2 * LEGACY.reply_bytes, "bounded replies", len(resp3))
    require(b"interpreter has failed" not in resp3, "no exception in a script", resp3)
    return resp3 + encode_reply(reply, False)


def _check_waits(machine: StateMachine, argv: list[bytes], database: int, reply: Blocked) -> None:
    """Nothing has run behind a blocked command, so its node must see no reason to run it again.

    Otherwise it would get the same reply, for ever (`replica.blocking.blocked`).
    """
    awaited = awaited_by(argv, database)
    for name in machine.awaited.names_of(awaited):
        gone = awaited.needed and machine.awaited.offer(name)[0] != awaited.kind
        require(
            not gone and not machine.awaited.changed_since(name, reply.since), "a blocked command waits", name
        )
