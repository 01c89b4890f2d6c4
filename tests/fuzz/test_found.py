"""What the targets have found, each as a case of its own.

A decoder that names the error which it raises for bytes that make no sense must raise that one for all of
them.
"""

from __future__ import annotations

import struct

import google_crc32c
import pytest

from balsadb.errors import DataError, LocalFault, ProtocolError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import FORMAT_VERSION, decode_batch
from balsadb.kv.state.sessions import decode_session
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata, decode_metadata, encode_metadata
from balsadb.raft.configuration import decode_configuration, encode_configuration
from balsadb.raft.types import Configuration, Member
from balsadb.storage.directory import meta
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.transfer import Incoming
from balsadb.wire.transfer import Chunk, Offer, StateFile
from fuzz.backup_files import _made, read
from kv.old_batches import encode_batch

DEEP = b"\x91" * 5_000 + b"\x90"
"""Arrays inside one another, where a decoder skips what a later version may have added."""


def with_one_more(array: bytes, element: bytes = DEEP) -> bytes:
    """The same MessagePack array with one more element."""
    if array[0] == 0xDC:  # from sixteen elements on their number has two bytes
        return array[:2] + bytes([array[2] + 1]) + array[3:] + element
    assert 0x90 <= array[0] < 0x9F
    return bytes([array[0] + 1]) + array[1:] + element


def test_a_batch_with_a_field_more_is_no_batch():
    """Rule S4: what its format does not say means nothing, to every replica."""
    sound = encode_batch(1, 1, 1, [[b"SET", b"a", b"1"]])[1:]
    for more in (DEEP, b"\x01"):
        assert decode_batch(b"\x01" + with_one_more(sound, more)) is None
        assert decode_batch(bytes([FORMAT_VERSION]) + with_one_more(sound, more)) is None


def test_an_entry_with_such_a_batch_stops_no_replica():
    """Rule S4: it would stop at every start, and with it all the others."""
    payload = b"\x01" + with_one_more(encode_batch(1, 1, 1, [[b"SET", b"a", b"1"]])[1:])
    machine = StateMachine((1, 2))
    assert not machine.apply_commands(1, 1, 1, payload).ran
    assert machine.alarms == 1


@pytest.mark.parametrize("stack", [0, 600])
def test_a_configuration_is_read_or_refused_whatever_the_stack_is(stack):
    """Rule S4: a later version may have added a field, and all replicas must take it or none."""
    if stack:
        return test_a_configuration_is_read_or_refused_whatever_the_stack_is(stack - 1)
    configuration = Configuration((1, 2), learners=(3,), standbys=(3,))  # the last field
    payload = encode_configuration(configuration)
    assert decode_configuration(with_one_more(payload, b"\x91" * 20 + b"\x90")) == configuration
    for depth in (40, 400, 5_000):
        with pytest.raises(ProtocolError):
            decode_configuration(with_one_more(payload, b"\x91" * depth + b"\x90"))


def test_a_configuration_with_an_address_that_is_no_text_is_refused():
    payload = encode_configuration(Configuration((1,), members=(Member(1, "host:8001"),)))
    with pytest.raises(ProtocolError):
        decode_configuration(payload.replace(b"host", b"ho\xff\xff"))


def test_metadata_with_a_deeply_nested_field_more_is_refused():
    found = encode_metadata(StateMetadata(STATE_VERSION, 9, 2, 1, (1,), b"", (), (), 7, 1))
    with pytest.raises(LocalFault):
        decode_metadata(with_one_more(found))


def test_a_session_with_a_deeply_nested_reply_is_refused():
    done = b"\x91\x93\x01\xc4\x01c" + DEEP
    with pytest.raises(LocalFault):
        decode_session(b"id", b"\x97\xc4\x05nonce" + b"\x05" * 5 + done)


def identity(content: bytes) -> bytes:
    head = struct.pack("<8sIII", meta.MAGIC, meta.FORMAT_VERSION, len(content), google_crc32c.value(content))
    return head + content


def test_an_identity_with_a_deeply_nested_field_more_is_refused():
    with pytest.raises(DataError):
        meta.decode_meta("META", identity(b"\x81\xa1x" + DEEP))


def test_an_identity_whose_members_are_no_text_is_refused():
    content = meta.encode_meta(meta.Meta(1, bytes(16), "1=host:8001"))[20:]
    with pytest.raises(DataError):
        meta.decode_meta("META", identity(content.replace(b"host", b"ho\xff\xff")))


def test_a_backup_whose_description_is_nested_deeply_is_refused():
    with pytest.raises(DataError):
        read(_made(b"\x81\xa1x" + DEEP, [], 0, 0))


def test_a_piece_behind_the_last_file_is_refused(tmp_path):
    """The server does not let it come to that: what is complete takes no more pieces."""
    incoming = Incoming(OsFiles(), str(tmp_path), Offer(1, 1, (StateFile("a", 0, 0),)))
    incoming.take(Chunk(0, 0, b""))
    assert incoming.complete
    with pytest.raises(ProtocolError):
        incoming.take(Chunk(1, 0, b"more"))


def test_the_decoders_of_the_network_turn_both_into_their_own_error():
    """Nothing of the above comes straight from a connection; there it is refused with the frame around it."""
    from fuzz.peer_frames import MESSAGES, framed, receive

    frame = framed(b"\x91" * 5_000 + b"\x90", 1)
    assert receive(MESSAGES, [frame])[1] is not None
