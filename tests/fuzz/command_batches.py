"""Payloads of COMMANDS entries, applied by two replicas: nothing raises, and both end in the same state (S4).

A payload comes from a peer or from the log; whatever made it, all replicas apply it, and one that stopped at
it would stop at every start.
"""

from __future__ import annotations

import re

import msgspec

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.table import COMMANDS, Kind
from balsadb.kv.protocol.batch import FORMAT_VERSION, UnknownFormat, decode_batch
from balsadb.kv.protocol.batch_types import Caller, CallerBatch, SelectedBatch
from fuzz.kit import SEPARATOR, Target
from kv.old_batches import encode_batch

MEMBERS = (1, 2)
PAYLOADS_MAX = 6
_FIVE = b"\x95"
"""Begins an array of five: a batch that names the users of its commands."""


def target(data: bytes) -> str:
    """Apply payloads; the first byte of each chooses between its own version byte and that of its form."""
    machines = StateMachine(MEMBERS), StateMachine(MEMBERS)
    ran = malformed = 0
    for index, part in enumerate(data.split(SEPARATOR)[:PAYLOADS_MAX], 1):
        version = FORMAT_VERSION if part[:1] == _FIVE else 1
        payload = part if part[:1] > b"\xf0" else bytes([version]) + part
        try:
            batch = decode_batch(payload)
        except UnknownFormat:
            return "unknown version"
        if batch is not None:
            askers = batch.askers if isinstance(batch, CallerBatch | SelectedBatch) else []
            level = 3 if isinstance(batch, SelectedBatch) else 0
            encoded = encode_batch(batch.node, batch.boot, batch.sequence, batch.commands, askers, level)
            again = decode_batch(encoded)
            if askers or not isinstance(batch, CallerBatch):
                assert again == batch
        outcomes = []
        for machine in machines:
            list(machine.cold.of_entry(payload, ()))
            outcome = machine.apply_commands(index, 1, 1_000 * index, payload)
            outcomes.append((outcome.ran, re.sub(" at 0x[0-9a-f]+", "", repr(outcome.replies))))
        assert outcomes[0] == outcomes[1]
        assert machines[0].alarms == malformed + (batch is None)
        malformed = machines[0].alarms
        ran += outcomes[0][0]
    assert machines[0].digest() == machines[1].digest()
    return f"{min(ran, 3)} ran, {'some' if malformed else 'none'} malformed"


def _payload(sequence: int, *lines: bytes) -> bytes:
    return encode_batch(1, 1, sequence, [line.split() for line in lines])[1:]


def _asked(sequence: int, user: bytes, *lines: bytes) -> bytes:
    commands = [line.split() for line in lines]
    return encode_batch(1, 1, sequence, commands, [Caller(0, len(lines), user, 1)])[1:]


_SESSION = _payload(
    1, b"SESSION OPEN nonce 60000", b"ONCE nonce-1-0 1 1 INCR n", b"ONCE nonce-1-0 1 1 INCR n"
)
_WORDS = sorted({name for name, command in COMMANDS.items() if command.kind in (Kind.READ, Kind.WRITE)})
SEEDS = (
    _payload(1, b"SET a 1", b"GET a", b"APPEND a xyz", b"INCR n", b"DEL a"),
    _payload(1, b"SET a 1 PX 500") + SEPARATOR + _payload(2, b"GET a", b"EXISTS a"),
    _payload(1, b"EXEC 2", b"SET a 1", b"INCR a") + SEPARATOR + _payload(2, b"EXEC 9", b"GET a"),
    _payload(1, b"EXEC 1 a 5:1", b"SET a 2", b"RAFT.DIGEST") + SEPARATOR + _payload(2, b"RAFT.DIGEST"),
    _SESSION + SEPARATOR + _payload(2, b"ONCE.EXEC nonce-1-0 2 1 1", b"SET k v", b"SESSION CLOSE nonce-1-0"),
    _asked(1, b"default", b"ACL.SETUSER salt alice on +@write -del ~a*", b"ACL.DELUSER bob")
    + SEPARATOR
    + _asked(2, b"alice", b"SET a 1", b"SET b 1", b"EXEC 2", b"SET a 2", b"DEL a", b"SESSION OPEN n 60000"),
    _asked(1, b"default", b"ACL.SETUSER salt alice on +@all ~* db=0,2")
    + SEPARATOR
    + _asked(2, b"alice", b"COPY a b REPLACE DB 1", b"SWAPDB 0 2", b"EXEC 2", b"SELECT 2", b"MOVE a 3"),
    *[_payload(1, b"SET a 5", word, word + b" a", word + b" a b", word + b" a b c") for word in _WORDS],
    _payload(1, b"CONFIG.EVENTS KEAnm", *(word + more for word in _WORDS for more in (b"", b" a", b" HELP"))),
    _payload(1, b"CONFIG.EVENTS KEAnm", *(word + more for word in _WORDS for more in (b" a b", b" a 1 a"))),
)
TOKENS = (
    *[
        msgspec.msgpack.encode(word)
        for word in (*_WORDS, b"a", b"", b"1", b"-1", b"9223372036854775807", b"x" * 70)
    ],
    *[
        msgspec.msgpack.encode(v)
        for v in (0, 1, 2, -1, 2**62, 2**63, None, "x", 1.5, [], [b"GET"], [[b"GET", b"a"]])
    ],
    *[
        SEPARATOR,
        b"\xf1",
        b"\xff",
        b"\x91" * 1_500,
        b"\xdd\xff\xff\xff\xff",
        b"\xc6\xff\xff\xff\xff",
        b"\xc1",
        b"\x95",
    ],
    *[
        msgspec.msgpack.encode(w)
        for w in (b"PX", b"EX", b"NX", b"KEEPTTL", b"COUNT", b"MATCH", b"*", b"2147483648")
    ],
)

TARGET = Target("command_batches", target, SEEDS, TOKENS)
