"""What RESTORE gets under a right checksum: it is refused, or can be read, kept and dumped."""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.rdb.loading import VALKEY_HASH
from balsadb.kv.rdb.payload import VALKEY_VERSION, VERSION_MAX, seal, unseal
from balsadb.protocol.reply import ErrorReply, Status
from fuzz.kit import Target
from kv.dumped import LATER, PAYLOADS, STREAM

_READS = (
    b"TYPE k",
    b"HGETALL k",
    b"XINFO STREAM k FULL",
    b"XPENDING k g - + 9",
    b"ZRANGE k 0 -1",
    b"OBJECT ENCODING k",
)


def target(data: bytes) -> str:
    """Restore a value, and restore again what DUMP says of it."""
    machine = StateMachine((1,))
    for sequence in (1, 2):
        sealed = seal(data, VALKEY_VERSION if data[:1] == bytes([VALKEY_HASH]) else VERSION_MAX)
        commands = [[b"RESTORE", b"k", b"0", sealed, b"REPLACE"], [b"DUMP", b"k"]]
        payload = encode_batch(1, 1, sequence, [[RAISE_LEVEL, b"%d" % NEWEST], *commands])
        [_, reply, dumped] = machine.apply_commands(sequence, 1, 1_000, payload).replies
        if isinstance(reply, ErrorReply):
            assert sequence == 1
            return reply.text.decode()[:10]
        assert isinstance(dumped, bytes)
        data = unseal(dumped)
        machine.digest()
        for line in _READS:
            machine.read(line.split())
    kind = machine.read([b"TYPE", b"k"])
    assert isinstance(kind, Status)
    return kind.text.decode()


SEEDS = tuple(
    bytes.fromhex(payload)[:-10] for payload in [*(found[0] for found in (PAYLOADS | LATER).values()), STREAM]
)
TOKENS = (
    b"\x00",
    b"\x01",
    b"\x7f",
    b"\x80",
    b"\x81",
    b"\xc0",
    b"\xc3",
    b"\xf0",
    b"\xf4",
    b"\xff",
    b"\xff" * 8,
    b"\x02a",
)

TARGET = Target("value_payloads", target, SEEDS, TOKENS)
