"""All that the proxy knows of Celery and RQ, whose workers exit or lose their job at an error.

An outage only delays a client. But full disks refuse a write at once, which other programs rely on, and a
restore leaves the outcome of a write unknown.
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.client.protocol.encoding import Command
from balsadb.proxy.resends import commands_of, is_idempotent

SEARCHED_BYTES: Final = 16 * 1024
"""Celery's headers are in so many last bytes of a message, and a record of RQ is no larger."""

SIGNS: Final[dict[bytes, list[tuple[bytes, int, re.Pattern[bytes] | None]]]] = {
    b"HSET": [
        (b"rq:worker:", -1, None),  # RQ's record of a worker
        (b"unacked", -1, re.compile(rb'"delivery_tag": "')),  # a message that a Celery worker has taken
    ],
    b"SET": [(b"unacked_mutex", -1, None)],  # a Celery worker's first write
    b"LPUSH": [(b"", -1, re.compile(rb'"root_id": "[^"]+", "parent_id": "'))],  # a Celery task's successor
    b"PUBLISH": [(b"celery-task-meta-", -1, re.compile(rb'"date_done": "'))],  # a Celery task's result
}
"""The writes that only workers send: a part of the key, and the position and pattern of an argument."""


def is_of_worker(argv: list[bytes]) -> bool:
    """Tell whether a command with a name in `SIGNS` shows that its connection is a worker's."""
    if len(argv) > 2:
        for key, position, pattern in SIGNS[argv[0]]:
            if key in argv[1] and (pattern is None or pattern.search(argv[position][-SEARCHED_BYTES:])):
                return True
    return False


def declared_bindings(command: Command) -> list[list[bytes]]:
    """Return the keys and members with which a write declares a queue of Celery, if it does nothing else."""
    commands = _small(command)[1:-1] if command.is_transaction else _small(command)
    declares = all(len(argv) == 3 and argv[0] == b"SADD" and b"_kombu." in argv[1] for argv in commands)
    return [argv[1:] for argv in commands] if declares else []


def is_rq_record(command: Command) -> bool:
    """Tell whether a write is an RQ worker's heartbeat or change of state, which may run again.

    To schedule a job takes only idempotent commands too, but the job may have run before they are repeated.
    """
    commands = _small(command)
    return all(_is_idempotent_in_rq(argv) for argv in commands) and any(_is_record(argv) for argv in commands)


def _small(command: Command) -> list[list[bytes]]:
    return commands_of(command) if command.size <= SEARCHED_BYTES else []


def _is_idempotent_in_rq(argv: list[bytes]) -> bool:
    keys = argv[1:] if argv[0] == b"DEL" else argv[1:2]
    return (is_idempotent(argv) or argv[0] == b"LREM") and all(key.startswith(b"rq:") for key in keys)


def _is_record(argv: list[bytes]) -> bool:
    is_heartbeat = len(argv) == 4 and argv[2] == b"last_heartbeat"
    return is_heartbeat or (len(argv) > 1 and argv[1].startswith(b"rq:worker:"))
