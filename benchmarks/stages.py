"""Attributes the stack samples of a profiler to the stages of request processing.

A stack belongs to the stage of its innermost frame that is listed in the table, so unlisted helpers count
towards their caller. Only the event loop's thread is analysed. The kernel's counters give the cost of the
other threads, which are few enough to tell apart by name.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import balsadb
from harness import BenchError

READ, PARSE, DISPATCH, RAFT = "socket reads", "parse", "dispatcher", "propose, replicate, commit"
WAL, PEERS_OUT, PEERS_IN = "WAL: write, begin sync", "peers: encode, send", "peers: decode"
RUN, ENCODE, WRITE = "run commands", "reply: encode", "reply: write"
CHECKPOINTS, GARBAGE, LOOP, OTHER = "checkpoints", "garbage collection", "event loop itself", "other"
STAGES = (
    READ,
    PARSE,
    DISPATCH,
    RAFT,
    WAL,
    PEERS_OUT,
    PEERS_IN,
    RUN,
    ENCODE,
    WRITE,
    CHECKPOINTS,
    GARBAGE,
    LOOP,
    OTHER,
)

# Stages by file, or by file and function if a file serves several. The most specific entry wins.
_TABLE = {
    "resp/parser.py": PARSE,
    "resp/inline.py": PARSE,
    "server/clients/net/client_input.py": DISPATCH,
    "server/clients/net/flow_control.py": DISPATCH,
    "server/clients/net/connection.py": DISPATCH,
    "server/clients/net/connection.py:flush": ENCODE,
    "server/clients/net/reply_queue.py": ENCODE,
    "server/clients/dispatch/command_group.py": DISPATCH,
    "server/clients/dispatch/dispatcher.py": DISPATCH,
    "server/clients/dispatch/handling.py": DISPATCH,
    "server/peers/admission.py": DISPATCH,
    "server/clients/net/registry.py": DISPATCH,
    "server/clients/net/registry.py:flush": ENCODE,
    "server/clients/net/scheduler.py": DISPATCH,
    "server/clients/net/memory_limit.py": DISPATCH,
    "server/runtime/driver.py": RAFT,
    "server/peers/connections.py": PEERS_IN,
    "server/peers/connections.py:send": PEERS_OUT,
    "wire/frame.py": PEERS_IN,
    "wire/frame.py:encode_frame": PEERS_OUT,
    "wire/frame.py:_encode_frame": PEERS_OUT,
    "server/runtime/log_io.py": WAL,
    "server/runtime/disk.py": WAL,
    "storage/wal/log.py": WAL,
    "storage/io/files.py": WAL,
    "storage/wal/records.py": WAL,
    "storage/wal/segments.py": WAL,
    "replica/requests/request.py": DISPATCH,
    "replica/replica.py": RAFT,
    "replica/pipeline.py": RAFT,
    "replica/replica.py:submit": DISPATCH,
    "replica/requests/intake.py": DISPATCH,
    "replica/requests/open_requests.py": RUN,
    "replica/applying/executor.py": RUN,
    "replica/applying/responder.py": RUN,
    "replica/reads/runner.py": RUN,
    "replica/blocking/blocked.py": RUN,
    "replica/applying/checkpoints.py": CHECKPOINTS,
    "replica/writes/proposals.py": RAFT,
    "replica/reads/read_index.py": RAFT,
    "raft/": RAFT,
    "kv/protocol/batch.py:encode_batch": RAFT,
    "kv/commands/table.py": DISPATCH,
    "kv/commands/spec.py": DISPATCH,
    "kv/": RUN,
    "storage/state/rocksdb.py": RUN,
    "resp/encode.py": ENCODE,
    "server/runtime/checkpoints.py": CHECKPOINTS,
    "server/http/server.py": OTHER,
}
_FRAME = re.compile(r"(?P<function>\S+) \(balsadb/(?P<file>[a-z_/]+\.py):\d+\)")
_SYSTEM_CALLS = re.compile(
    r"(?:read|recv\w*|write|writev|send\w*|syscall|fdatasync|pwrite\w*|fallocate) \(lib"
)
_WAITS = re.compile(r"(?:epoll_p?wait|pthread_cond_timedwait|sem_\w*wait) \(lib")
_MAIN = "MainThread"


def check_table() -> None:
    """Raise if the table names a file that no longer exists: its time would silently count as
    another stage.
    """
    root = Path(balsadb.__file__).parent
    gone = {name.partition(":")[0] for name in _TABLE if not (root / name.partition(":")[0]).exists()}
    if gone:
        raise BenchError(f"the stages name files that do not exist: {', '.join(sorted(gone))}")


@dataclass
class Folded:
    """Samples of the event loop's thread, by stage."""

    samples: Counter[str] = field(default_factory=Counter)
    in_kernel: Counter[str] = field(default_factory=Counter)
    """The samples that were in a system call, by stage."""
    waiting: int = 0
    """Samples spent waiting for events or for the GIL, which costs hardly any CPU time."""

    def cost(self, stage: str, user: float, kernel: float) -> tuple[float, float]:
        """Apportion the thread's CPU time: return a stage's total cost, and the part spent in system calls.

        User time and kernel time are apportioned separately. A thread is typically preempted at the end of a
        system call that woke another thread, and the profiler can't tell that wait from work. So when CPUs
        are scarce, it greatly overcounts system calls.
        """
        outside = self.samples.total() - self.in_kernel.total()
        in_kernel = kernel * self.in_kernel[stage] / max(1, self.in_kernel.total())
        return user * (self.samples[stage] - self.in_kernel[stage]) / max(1, outside) + in_kernel, in_kernel


def fold(lines: Iterable[str]) -> Folded:
    """Fold lines `thread;outermost;...;innermost COUNT`."""
    folded = Folded()
    for line in lines:
        stack, _, count = line.rpartition(" ")
        frames = stack.split(";")
        if not (frames[0].endswith(_MAIN) and count.strip().isdigit()):
            continue
        if any(_WAITS.match(frame) for frame in frames[-3:]):
            folded.waiting += int(count)
            continue
        stage = stage_of(frames)
        folded.samples[stage] += int(count)
        if _SYSTEM_CALLS.match(frames[-1]):
            folded.in_kernel[stage] += int(count)
    return folded


def stage_of(frames: list[str]) -> str:
    """Return the stage of one stack, its outermost frame first."""
    if any("(balsadb/server/runtime/checkpoints.py:" in frame for frame in frames):
        return CHECKPOINTS
    if any(frame.startswith("gc_collect_main") for frame in frames):
        return GARBAGE
    inside_uvloop = False
    for frame in reversed(frames):
        found = _FRAME.match(frame)
        if found is None:
            if frame.startswith("uv__read "):
                return READ
            inside_uvloop |= "(loop.c:" in frame or "(stream.c:" in frame or "(core.c:" in frame
            continue
        file, function = found["file"], found["function"].rpartition(".")[2]
        folder = file.partition("/")[0] + "/"
        for name in (f"{file}:{function}", file, folder):
            if name in _TABLE:
                stage = _TABLE[name]
                return WRITE if stage == ENCODE and inside_uvloop else stage
    return LOOP
