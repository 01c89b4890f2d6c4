"""What the commands of Celery and RQ tell about their sender."""

from __future__ import annotations

import re
from typing import Final, cast

from balsadb.client.failover.routes import name_of
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.resp.decode import ReplyParser

SEARCHED_BYTES: Final = 16 * 1024
"""Celery's headers are in so many last bytes of a message, and a record of RQ is no larger."""
RQ_IDEMPOTENT: Final = frozenset(
    b"MULTI EXEC DEL EXPIRE PERSIST HDEL HMSET HSET SADD SREM ZADD ZREM LREM".split()
)
"""RQ stores states and heartbeats with these, which leave the same data if they run again."""
BINDING: Final = b"_kombu.binding"
"""This is in the keys of the sets that bind Celery's queues to an exchange."""

_TASK: Final = re.compile(rb'"task": "[^"]+", "id": "([^"]+)"')
_WORKERS_STATE: Final = re.compile(rb'{"status": "(STARTED|SUCCESS|FAILURE|RETRY)"')
_PARENT: Final = re.compile(rb'"parent_id": "([^"]+)"')


def stored_task(argv: list[bytes]) -> bytes:
    """Return the id of the Celery task that a command stores in a hash; empty if there is none."""
    return _header(_TASK, argv[3]) if len(argv) == 4 and name_of(argv[0]) == b"HSET" else b""


def sending_task(argv: list[bytes]) -> bytes:
    """Return the id of the Celery task from which a command sends another; empty if there is none."""
    return _header(_PARENT, argv[2]) if len(argv) == 3 and argv[0] == b"LPUSH" else b""


def _header(pattern: re.Pattern[bytes], message: bytes) -> bytes:
    found = pattern.search(message[-SEARCHED_BYTES:])
    return b"" if found is None else found[1]


def names_result(argv: list[bytes]) -> bool:
    """Tell whether a command's key is the result of a Celery task or group."""
    return len(argv) > 1 and b"celery-task" in argv[1]


def reporting_task(argv: list[bytes]) -> bytes:
    """Return the id of the task whose result a command stores, in a state that workers set; or empty."""
    is_report = any(_WORKERS_STATE.match(word) for word in argv[2:4])
    return argv[1].partition(b"celery-task-meta-")[2] if is_report else b""


def declared_bindings(command: Command) -> list[list[bytes]]:
    """Return the keys and members with which a write declares a queue of Celery, if it does nothing else."""
    commands = _decoded(command)[1:-1] if command.is_transaction else _decoded(command)
    declares = all(len(argv) == 3 and argv[0] == b"SADD" and b"_kombu." in argv[1] for argv in commands)
    return [argv[1:] for argv in commands] if declares else []


def changed_bindings(command: Command) -> list[tuple[bool, bytes, bytes]]:
    """Return for each binding that a write changes whether it is added, its key, and its member."""
    if command.kind is not Kind.ONCE or not (BINDING in command.lead or BINDING in command.body):
        return []
    changes: list[tuple[bool, bytes, bytes]] = []
    for argv in _decoded(command):
        name = name_of(argv[0])
        if len(argv) == 3 and name in (b"SADD", b"SREM") and BINDING in argv[1]:
            changes.append((name == b"SADD", argv[1], argv[2]))
        elif len(argv) == 8 and name == b"EVALSHA" and argv[4].endswith(BINDING + b"_deadlines"):
            changes.append((True, argv[3], argv[5]))  # the queue expires
    return changes


def is_rq_record(command: Command) -> bool:
    """Tell whether a write is an RQ worker's heartbeat or change of state, which may run again.

    To schedule a job takes only idempotent commands too, but the job may have run before they are repeated.
    """
    commands = _decoded(command)
    return all(_is_idempotent(argv) for argv in commands) and any(_is_of_worker(argv) for argv in commands)


def _decoded(command: Command) -> list[list[bytes]]:
    if command.size > SEARCHED_BYTES:
        return []
    return cast(list[list[bytes]], ReplyParser().feed(command.encoded()))  # commands are arrays too


def _is_idempotent(argv: list[bytes]) -> bool:
    keys = argv[1:] if argv[0] == b"DEL" else argv[1:2]
    return argv[0] in RQ_IDEMPOTENT and all(key.startswith(b"rq:") for key in keys)


def _is_of_worker(argv: list[bytes]) -> bool:
    is_heartbeat = len(argv) == 4 and argv[2] == b"last_heartbeat"
    return is_heartbeat or (len(argv) > 1 and argv[1].startswith(b"rq:worker:"))
