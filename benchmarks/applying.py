"""The CPU time in which a state machine applies a write, for each way in which clients send it.

    python benchmarks/applying.py [--command "INCR key"] [--runs 15] [--json]

There is no network, log or disk. Each entry has 64 commands, and decoding it is included. The ways take
turns, so that a change in the machine's speed affects all of them.
"""

from __future__ import annotations

import argparse
import json
import statistics
import time
from itertools import cycle
from typing import NamedTuple

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.hash_slots import SLOTS, key_slot
from balsadb.protocol.reply import ErrorReply, Reply

ENTRY_COMMANDS = 64
RUN_ENTRIES = 40
VALUE = b"v" * 256
KEYS = [key for number in range(2_000) if key_slot(key := b"app:%012d" % number) < SLOTS // 2]
"""Keys that stay in the first shard when their database is spread."""
FIRST_SEQUENCE = 100_000
"""Sessions start here, because the time to parse a sequence number depends on its length."""


class Way(NamedTuple):
    """How the commands are sent."""

    database: int = 0
    sessions: int = 0
    """The number of sessions that share the commands of an entry."""
    user: bytes = b"default"
    is_spread: bool = False


WAYS = {
    "bare": Way(),
    "database": Way(database=1),
    "session": Way(sessions=1),
    "both": Way(database=1, sessions=1),
    "sessions": Way(database=1, sessions=ENTRY_COMMANDS),
    "user": Way(database=1, sessions=1, user=b"app"),
    "spread": Way(database=1, sessions=1, is_spread=True),
}


class Load:
    """A state machine, and the clients that send it one command in one way."""

    def __init__(self, way: Way, command: str) -> None:
        self.machine = StateMachine([1, 2, 3])
        self._way = way
        self._words = [VALUE if word == b"value" else word for word in command.encode().split()]
        self._keys = cycle(KEYS)
        self._batches = 0
        self._sequence = FIRST_SEQUENCE
        self._born = 0
        self._do(b"%b %d" % (RAISE_LEVEL, NEWEST))
        if way.user != b"default":
            self._do(b"ACL.SETUSER %b %b on +@all ~app:*" % (b"s" * 16, way.user))
            self._born = self.machine.applied_index
        if way.is_spread:
            self._spread()
        self._sessions = [
            self._do(b"SESSION OPEN %032d 60000" % number, self._caller(0, 1))
            for number in range(way.sessions)
        ]

    def _spread(self) -> None:
        self._do(b"RAFT.SHARD JOIN family second 4 peer:4 client:4")
        index = self._do(b"RAFT.SHARD SPREAD second %d 0" % self._way.database)
        assert isinstance(index, int)
        self._do(b"RAFT.SHARD PREPARED %d 4" % index)
        assert self.machine.state.shards.spread

    def _caller(self, start: int, count: int) -> SelectedCaller:
        return SelectedCaller(start, count, self._way.user, self._born, self._way.database)

    def _encode(self, commands: list[list[bytes]], callers: list[SelectedCaller]) -> bytes:
        self._batches += 1
        return encode_batch(1, 1, self._batches, commands, callers)

    def _apply(self, payload: bytes) -> list[Reply]:
        index = self.machine.applied_index + 1
        return self.machine.apply_commands(index, 1, index, payload).replies

    def _do(self, command: bytes, *callers: SelectedCaller) -> Reply:
        (reply,) = self._apply(self._encode([command.split()], list(callers)))
        assert not isinstance(reply, ErrorReply), reply
        return reply

    def _entry(self) -> bytes:
        """Return the next payload. Each session in it acknowledges its commands of the one before."""
        commands = [[self._words[0], next(self._keys), *self._words[2:]] for _ in range(ENTRY_COMMANDS)]
        each = ENTRY_COMMANDS // max(1, len(self._sessions))
        for number, session in enumerate(self._sessions):
            assert isinstance(session, bytes)
            for offset in range(each):
                header = [b"ONCE", session, b"%d" % (self._sequence + offset), b"%d" % self._sequence]
                commands[number * each + offset][:0] = header
        self._sequence += each
        callers = [self._caller(start, each) for start in range(0, ENTRY_COMMANDS, each)]
        return self._encode(commands, callers if self._way.database else [])

    def run(self) -> float:
        """Apply some entries, and return the microseconds of CPU time for each command."""
        payloads = [self._entry() for _ in range(RUN_ENTRIES)]
        began = time.process_time()
        results = [self._apply(payload) for payload in payloads]
        took = time.process_time() - began
        done = sum(not isinstance(reply, ErrorReply) for replies in results for reply in replies)
        assert done == RUN_ENTRIES * ENTRY_COMMANDS, results[-1]
        return took / done * 1e6


def measure(command: str = "SET key value", runs: int = 15) -> dict[str, list[float]]:
    """Return, for each of `WAYS`, the microseconds of CPU time that a command took in each run."""
    loads = {name: Load(way, command) for name, way in WAYS.items()}
    for load in loads.values():
        load.run()  # creates the keys
    rounds = [{name: load.run() for name, load in loads.items()} for _ in range(runs)]
    return {name: [one[name] for one in rounds] for name in loads}


def main() -> None:
    """Print the median of each way, and its ratio to a bare command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--command", default="SET key value", help="`value` stands for 256 bytes")
    parser.add_argument("--runs", type=int, default=15)
    parser.add_argument("--json", action="store_true", help="print the result of every run")
    options = parser.parse_args()
    results = measure(options.command, options.runs)
    if options.json:
        print(json.dumps(results))
        return
    bare = statistics.median(results["bare"])
    for name, times in results.items():
        median = statistics.median(times)
        print(f"{name:10}{median:6.2f} µs{median / bare:6.2f} x")


if __name__ == "__main__":
    main()
