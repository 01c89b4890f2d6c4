"""The commands that wrap another one, and how to get at the command inside.

    ONCE id sequence ack command [argument ...]         runs a command exactly once in a session
    ACL.AS name born database command [argument ...]    runs a read as a user, in a database
    SLOTS.READ | SLOTS.WRITE slots command [argument ...]   runs a command for one shard's slots
    EXEC.READ count [key revision ...] [count command [argument ...] ...]   runs a transaction that only reads

Each wrapper has its own `unwrap` function, because they are trusted differently. Clients send ONCE, in any
letter case. Only the node itself makes an ACL.AS or EXEC.READ: in a client's input or in the log it is an
unknown command, and must not be unwrapped.

The `unwrap` functions return `argv` itself, not a copy, if it is not wrapped. Hot paths compare the command
name themselves first, to save the call.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

ONCE: Final = b"ONCE"
"""The name of the command that wraps another command to run it exactly once in a session."""
RUN_AS: Final = b"ACL.AS"
"""The internal command that wraps a read by a user other than `default`, or outside database 0: `ACL.AS name
born database command [argument ...]`, where `born` is the log index at which the user was created. It never
appears in the log."""
HEADER_ARGUMENTS: Final = 4
"""Number of arguments before the wrapped command, in both ONCE and ACL.AS."""

SLOTS_READ: Final = b"SLOTS.READ"
SLOTS_WRITE: Final = b"SLOTS.WRITE"
OWN_SLOTS: Final = b"own"
EXEC_READ: Final = b"EXEC.READ"
_NUMBERS: Final = {b"%d" % number: number for number in range(16)}
"""The usual database numbers. A lookup is several times as fast as `int`."""


def is_once(name: bytes) -> bool:
    """Return whether a command name is ONCE, in any letter case."""
    return name == ONCE or (len(name) == len(ONCE) and name.upper() == ONCE)


def unwrap_once(argv: list[bytes]) -> list[bytes]:
    """Return the command inside a ONCE; `argv` itself if it is not a ONCE or wraps no command."""
    return argv[HEADER_ARGUMENTS:] if len(argv) > HEADER_ARGUMENTS and is_once(argv[0]) else argv


def unwrap_run_as(argv: list[bytes]) -> list[bytes]:
    """Return the command inside an ACL.AS; `argv` itself for any other command."""
    return argv[HEADER_ARGUMENTS:] if argv and argv[0] == RUN_AS else argv


def unwrap_slots(argv: list[bytes]) -> list[bytes]:
    """Return the command inside a SLOTS.READ or SLOTS.WRITE; `argv` itself for any other command."""
    return argv[2:] if len(argv) > 2 and argv[0][:12].upper() in (SLOTS_READ, SLOTS_WRITE) else argv


def wrap_transaction(watched: list[bytes], commands: list[list[bytes]]) -> list[bytes]:
    """Return a read-only transaction as one read. `watched` has each watched key and its revision."""
    argv = [EXEC_READ, b"%d" % len(watched), *watched]
    for command in commands:
        argv.append(b"%d" % len(command))
        argv += command
    return argv


def watched_by(argv: list[bytes]) -> list[bytes]:
    """Return the watched keys of an EXEC.READ, each followed by its revision."""
    return argv[2 : 2 + int(argv[1])]


def unwrap_transactions(reads: Iterable[list[bytes]]) -> Iterator[list[bytes]]:
    """Yield reads, with each EXEC.READ replaced by its commands. Those inherit its ACL.AS."""
    for argv in reads:
        start = HEADER_ARGUMENTS if argv and argv[0] == RUN_AS else 0
        if len(argv) <= start or argv[start] != EXEC_READ:
            yield argv
            continue
        at = start + 2 + int(argv[start + 1])
        while at < len(argv):
            end = at + 1 + int(argv[at])
            yield argv[:start] + argv[at + 1 : end]
            at = end


def inner_name(argv: list[bytes]) -> bytes:
    """Return the name of the command inside a ONCE or ACL.AS; empty if there is none. Copies nothing."""
    return argv[HEADER_ARGUMENTS] if len(argv) > HEADER_ARGUMENTS else b""


def run_as_database(argv: list[bytes]) -> int:
    """Return the database that an ACL.AS names."""
    return _NUMBERS.get(argv[3]) or int(argv[3])
