"""Recognizes the connections of job workers, which exit or lose their job at an error, and so should wait.

A worker pops on one connection and may record the job on another. A wrong guess changes only how long a
command waits in an outage.
"""

from __future__ import annotations

from collections import OrderedDict
from itertools import islice
from math import inf
from typing import Final, Protocol, TypeAlias

from balsadb.client.core.call import Call
from balsadb.client.failover.job_formats import names_result, reporting_task, sending_task, stored_task
from balsadb.client.failover.routes import name_of
from balsadb.client.failover.state import ConnectionState, Login

ID_BYTES_MIN: Final = 32
"""The shortest job of a brief pop. Locks and semaphores block too, but pop shorter elements."""
TAIL_BYTES: Final = 128
"""A job is known by its last bytes. One of at least this size is a whole message, not an id."""
IDLE_SECONDS: Final = 300.0
"""A pop with a timeout of at least this length is a sign of a worker. That of RQ is 405 s."""
PATIENCE_SECONDS: Final = 3600.0
"""The longest wait of a client that is taken for a worker."""
SEARCHED_JOBS: Final = 16
"""A transaction is compared with this many of the latest jobs."""
TASKS_MAX: Final = 16_384
"""How many of the latest Celery tasks are remembered."""

_Place: TypeAlias = tuple[Login, int]
"""A login and a database."""


class Process(Protocol):
    """The process of a client."""

    def note_worker(self) -> None:
        """Record that it takes Celery's tasks."""
        ...

    def is_fork_of_worker(self) -> bool:
        """Tell whether such a process has forked it. This may take milliseconds."""
        ...


class Workers:
    """What the workers of one proxy are known by."""

    def __init__(self, are_all: bool) -> None:
        self.are_all = are_all
        """True if every client is taken for a worker."""
        self.pops = 0
        self.tasks: OrderedDict[int, None] = OrderedDict()
        """The hashes of the ids of the Celery tasks that workers have taken."""
        self._jobs: dict[WorkerSigns, tuple[_Place, bytes, int]] = {}
        """The tail and number of the job that each connection has popped, until it blocks again."""
        self._names: dict[bytes, WorkerSigns] = {}

    def add_job(self, holder: WorkerSigns, place: _Place, tail: bytes) -> None:
        """Record a popped job."""
        self.pops += 1
        self._jobs[holder] = place, tail, self.pops

    def add_task(self, task: bytes) -> None:
        """Record the id of a Celery task that a worker has taken."""
        self.tasks[hash(task)] = None
        if len(self.tasks) > TASKS_MAX:
            self.tasks.popitem(last=False)

    def drop_job(self, holder: WorkerSigns) -> None:
        """Forget a connection's job."""
        self._jobs.pop(holder, None)

    def rename(self, holder: WorkerSigns, old: bytes, new: bytes) -> None:
        """Follow a connection's name."""
        if self._names.get(old) is holder:
            del self._names[old]
        if new:
            self._names[new] = holder

    def find_holder(
        self, commands: list[list[bytes]], place: _Place, forked_after: int
    ) -> WorkerSigns | None:
        """Return the connection that has popped the job which a transaction handles, if any.

        The transaction's sender may have been forked for a job with a number up to `forked_after`.
        """
        for holder in islice(reversed(self._jobs.keys()), SEARCHED_JOBS):
            own_place, tail, number = self._jobs[holder]
            if own_place != place:
                continue
            if len(tail) == TAIL_BYTES and any(_wraps(argv, tail) for argv in commands):
                return holder
            if number <= forked_after and any(self._starts(argv, tail) for argv in commands):
                return holder
        return None

    def _starts(self, argv: list[bytes], job: bytes) -> bool:
        """Tell whether a command takes a job off its list or stores its worker, as RQ's work horse does."""
        name = name_of(argv[0])
        if name == b"LREM":
            return argv[-1] == job
        return name == b"HSET" and any(value in self._names for value in argv[3::2])


class WorkerSigns:
    """Follows one connection, until it turns out to be a worker's."""

    def __init__(self, workers: Workers, state: ConnectionState) -> None:
        self.patience = inf if workers.are_all else 0.0
        """How long its commands wait in an outage; 0 unless it is a worker's."""
        self.is_recognized = False
        """True once it has behaved like a worker."""
        self.tasks = workers.tasks
        self._process: Process | None = None
        self._workers = workers
        self._state = state
        self._name = b""
        self._forked_after = workers.pops
        """The number of the last job before the connection was made; 0 after its first transaction."""

    def set_process(self, process: Process) -> None:
        """Say how to ask the system about the client."""
        self._process = process

    def recognize_fork(self) -> bool:
        """Tell whether a client that was not known as a worker turns out to be a process of Celery's pool."""
        if self.patience or self._process is None or not self._process.is_fork_of_worker():
            return False
        self._wait_for(PATIENCE_SECONDS)
        return True

    def note_commands(self, commands: list[list[bytes]]) -> None:
        """Record the start of a pipeline. Celery sends a task alone, or right after MULTI."""
        if self.patience:
            return
        for argv in commands[:2]:
            if task := sending_task(argv):
                self._note_write_of(task)

    def _note_write_of(self, task: bytes) -> None:
        """Recognize a task before its write is sent, since a timeout may leave the outcome unknown."""
        if hash(task) in self.tasks:
            self._wait_for(PATIENCE_SECONDS)
        else:
            self.recognize_fork()

    def note_blocking(self) -> None:
        """Record that the client blocks, and so is done with its job."""
        self._workers.drop_job(self)

    def note_pop(self, call: Call, has_element: bool) -> None:
        """Record the reply to a blocking pop."""
        tail = call.reply[-TAIL_BYTES - 2 : -2].rpartition(b"\r\n")[2]
        is_long = IDLE_SECONDS <= call.command.seconds <= PATIENCE_SECONDS
        is_job = has_element and (len(tail) >= ID_BYTES_MIN or (is_long and len(tail) > 1))
        if is_long and (is_job or not has_element):
            self._wait_for(call.command.seconds)
        if is_job:
            self._workers.add_job(self, (self._state.login, self._state.database), tail)

    def note_transaction(self, commands: list[list[bytes]]) -> None:
        """Record a transaction that is about to be sent."""
        if self._workers.pops:
            place = self._state.login, self._state.database
            holder = self._workers.find_holder(commands, place, self._forked_after)
            self._forked_after = 0
            if holder is not None and holder is not self:
                self._wait_for(PATIENCE_SECONDS)
                holder._wait_for(PATIENCE_SECONDS)
                self._note_task(stored_task(commands[-1]))
            elif commands and names_result(commands[0]):
                self._note_write_of(reporting_task(commands[0]))

    def _note_task(self, task: bytes) -> None:
        if task and not self._workers.are_all:
            self._workers.add_task(task)
            if self._process is not None:
                self._process.note_worker()

    def _wait_for(self, seconds: float) -> None:
        self.patience = max(self.patience, seconds)
        self.is_recognized = True

    def note_name(self, name: bytes) -> None:
        """Record the connection's name."""
        self._workers.rename(self, self._name, name)
        self._name = name

    def close(self) -> None:
        """Forget the connection."""
        self._workers.drop_job(self)
        self.note_name(b"")


def _wraps(argv: list[bytes], tail: bytes) -> bool:
    """Tell whether a command stores a message inside a larger value, as kombu does after a pop."""
    return len(argv) == 4 and name_of(argv[0]) == b"HSET" and tail in argv[3] and not argv[3].endswith(tail)
