"""The framing of handshake and Raft messages on a peer connection.

    offset  size  field
    0       4     length of what follows the checksum, little endian
    4       4     CRC-32C of what follows
    8       2     Raft group
    10      1     frame type
    11      ...   body, MessagePack: a greeting, or an array of Raft messages

A frame carries all messages that a node has for a peer at the end of a turn, so that they share one header,
checksum and system call.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from balsadb.errors import InvariantError, ProtocolError
from balsadb.raft.types import NodeId
from balsadb.replica.messages import PeerMessage
from balsadb.util import crc32c
from balsadb.util.pieces import Pieces
from balsadb.wire.handshake import PROTOCOL_VERSION, Challenge, Greeting, Hello, Proof, Refused, Welcome
from balsadb.wire.transfer import Transfer

__all__ = [
    "FRAME_BYTES_MAX",
    "GREETING_BYTES_MAX",
    "MESSAGES_MAX",
    "PROTOCOL_VERSION",
    "Challenge",
    "FrameDecoder",
    "Greeting",
    "Hello",
    "Proof",
    "Refused",
    "Welcome",
    "encode_handshake",
    "encode_messages",
    "encode_transfer",
]

GREETING_BYTES_MAX: Final = 4 * 1024
"""Maximum frame length during the handshake. It limits the memory that an unauthenticated peer can use."""
FRAME_BYTES_MAX = 72 * 1024 * 1024
"""Maximum frame length: one entry with the largest payload (64 MiB), plus a margin."""
MESSAGES_MAX = 65_536
"""Maximum messages per frame. Like `FRAME_BYTES_MAX`, it is not `Final`, so that tests can patch it."""

_LENGTH_CHECKSUM: Final = struct.Struct("<II")
_GROUP_TYPE: Final = struct.Struct("<HB")
_HEAD_OFFSET: Final = 8
_HEAD_BYTES: Final = 3
_BODY_OFFSET: Final = _HEAD_OFFSET + _HEAD_BYTES
_TYPE_MESSAGES: Final = 1
_TYPE_TRANSFER: Final = 5
_GREETING_TYPES: Final[dict[type[Greeting], int]] = {
    Hello: 2,
    Welcome: 3,
    Refused: 4,
    Challenge: 6,
    Proof: 7,
}
_GREETING_DECODERS: Final[dict[int, msgspec.msgpack.Decoder[Greeting]]] = {
    number: msgspec.msgpack.Decoder(greeting) for greeting, number in _GREETING_TYPES.items()
}
_TLS_RECORDS: Final = (b"\x16\x03", b"\x15\x03")
"""The first bytes of a TLS handshake and of a TLS alert, to recognize a peer that speaks TLS."""

type _Frame = Greeting | tuple[PeerMessage, ...] | Transfer
"""The decoded content of a frame."""

_encode_body: Final = msgspec.msgpack.Encoder().encode
_message_decoder: Final[msgspec.msgpack.Decoder[tuple[PeerMessage, ...]]] = msgspec.msgpack.Decoder(
    Annotated[tuple[PeerMessage, ...], Meta(max_length=MESSAGES_MAX)]
)

_transfer_decoder: Final[msgspec.msgpack.Decoder[Transfer]] = msgspec.msgpack.Decoder(Transfer)


def _encode_frame(group: int, frame_type: int, body: bytes) -> bytes:
    head = _GROUP_TYPE.pack(group, frame_type)
    checksum = crc32c.value(body, crc32c.value(head))
    return b"".join((_LENGTH_CHECKSUM.pack(len(head) + len(body), checksum), head, body))


def encode_handshake(greeting: Greeting, group: int = 0) -> bytes:
    """Encode a handshake message as one frame. Raises ValueError if its strings are too long."""
    if isinstance(greeting, Refused):
        greeting = greeting.cut()
    frame = _encode_frame(group, _GREETING_TYPES[type(greeting)], _encode_body(greeting))
    if len(frame) > GREETING_BYTES_MAX:
        raise ValueError(f"greeting of {len(frame)} bytes exceeds {GREETING_BYTES_MAX}")
    return frame


def encode_messages(messages: Sequence[PeerMessage], group: int = 0) -> bytes:
    """Encode messages for one peer, in order: one frame, or several when one would be too large."""
    body = _encode_body(messages)
    if len(body) + _HEAD_BYTES <= FRAME_BYTES_MAX and len(messages) <= MESSAGES_MAX:
        return _encode_frame(group, _TYPE_MESSAGES, body)
    if len(messages) == 1:
        raise InvariantError(f"a Raft message of {len(body)} bytes does not fit into any frame")
    half = len(messages) // 2
    return encode_messages(messages[:half], group) + encode_messages(messages[half:], group)


def encode_transfer(frame: Transfer, group: int = 0) -> bytes:
    """Encode one message of a snapshot transfer as a frame."""
    return _encode_frame(group, _TYPE_TRANSFER, _encode_body(frame))


class FrameDecoder:
    """The receiving side of one connection.

    If `handshake` is true, it decodes one handshake message and then pauses until the caller accepts the peer
    by calling `expect`. Bytes that arrive in between are buffered, up to `GREETING_BYTES_MAX`. After
    `expect`, or from the start if `handshake` is false, it decodes frames of Raft messages. `feed` raises
    ProtocolError on anything else, and the connection must then be closed.
    """

    __slots__ = (
        "_begun",
        "_greeted",
        "_group",
        "_handshake",
        "_held",
        "_need",
        "_source",
        "_target",
        "_type",
        "misaddressed",
    )

    def __init__(self, handshake: bool = True, group: int = 0) -> None:
        self._group = group
        self._handshake = handshake
        """True while only handshake messages are allowed, until `expect` or `expect_transfer` is called."""
        self._greeted = False
        """True once the expected handshake message has arrived."""
        self._type = _TYPE_MESSAGES
        """The frame type that is accepted after the handshake."""
        self._source: NodeId | None = None
        """The only node whose messages are accepted; None accepts any."""
        self._target: NodeId | None = None
        self._held = b""
        """A partial frame header, or the bytes that followed a handshake message."""
        self._begun = Pieces()
        """The bytes received so far of an unfinished frame whose length is known."""
        self._need = 0
        """Total length of the unfinished frame; 0 when there is none."""
        self.misaddressed = 0
        """Number of messages dropped for a wrong sender or receiver.

        That is bad input 40 in docs/architecture/bad-inputs.md.
        """

    def expect(self, source: NodeId, target: NodeId) -> None:
        """End the handshake, and from now on accept only Raft messages from `source` to `target`."""
        if source == target:
            raise ProtocolError(f"node {source} has connected to itself")
        self._source, self._target = source, target
        self._handshake = False

    def expect_greeting(self) -> None:
        """Accept one more handshake message, before Raft messages or a snapshot transfer."""
        self._greeted = False

    def expect_transfer(self) -> None:
        """Accept the frames of a snapshot transfer from now on."""
        self._handshake = False
        self._type = _TYPE_TRANSFER

    @property
    def buffered_bytes(self) -> int:
        """Number of received bytes that are buffered and not yet decoded."""
        return len(self._held) + self._begun.length

    def feed(self, data: bytes) -> list[Greeting | tuple[PeerMessage, ...] | Transfer]:
        """Consume received bytes, and return the decoded content of each frame that they complete."""
        frames: list[_Frame] = []
        position = 0
        if self._need:
            position = self._continue_frame(data, frames)
        elif self._held:
            data, self._held = self._held + data, b""
        if not self._need:
            self._take_frames(data, position, frames)
        return frames

    def _continue_frame(self, data: bytes, frames: list[_Frame]) -> int:
        """Add bytes to the unfinished frame, and return the position after them.

        Memory grows only with the bytes that have arrived, whatever the length field claims.
        """
        begun = self._begun
        missing = self._need - begun.length
        begun.add(data[:missing])
        if missing <= len(data):
            self._begun, self._need = Pieces(), 0
            whole = begun.joined()
            _, checksum = _LENGTH_CHECKSUM.unpack_from(whole)
            head = whole[_HEAD_OFFSET:_BODY_OFFSET]
            frames.append(self._read_frame(head, whole[_BODY_OFFSET:], checksum))
        return missing

    def _take_frames(self, data: bytes, position: int, frames: list[_Frame]) -> None:
        """Decode the complete frames from `position` on, and buffer the rest."""
        end = len(data)
        while end - position >= _HEAD_OFFSET and not (self._handshake and self._greeted):
            length, checksum = _LENGTH_CHECKSUM.unpack_from(data, position)
            if not _HEAD_BYTES < length <= (GREETING_BYTES_MAX if self._handshake else FRAME_BYTES_MAX):
                if self._handshake and data.startswith(_TLS_RECORDS, position):
                    raise ProtocolError("the other side speaks TLS between servers, and this one does not")
                raise ProtocolError(f"a peer frame claims {length} bytes")
            after = position + _HEAD_OFFSET + length
            if after > end:
                self._need = after - position
                break
            head = data[position + _HEAD_OFFSET : position + _BODY_OFFSET]
            frames.append(self._read_frame(head, data[position + _BODY_OFFSET : after], checksum))
            position = after
        if self._need:
            self._begun.add(data[position:])
        elif position < end:
            self._held += data[position:]
            if self._greeted and self._handshake and len(self._held) > GREETING_BYTES_MAX:
                raise ProtocolError("a peer goes on before its greeting was accepted")

    def _read_frame(self, head: bytes, body: bytes, checksum: int) -> _Frame:
        if crc32c.value(body, crc32c.value(head)) != checksum:
            raise ProtocolError("a peer frame fails its checksum")
        group, frame_type = _GROUP_TYPE.unpack(head)
        if group != self._group:
            raise ProtocolError(f"a peer frame is for group {group}")
        return self._decode(frame_type, body)

    def _decode(self, frame_type: int, body: bytes) -> _Frame:
        try:
            if self._handshake:
                decoder = _GREETING_DECODERS.get(frame_type)
                if decoder is None:
                    raise ProtocolError(f"a peer begins with a frame of type {frame_type}, not with a hello")
                self._greeted = True
                return decoder.decode(body)
            if frame_type != self._type:
                raise ProtocolError(f"a peer sends a frame of type {frame_type} among its messages")
            if frame_type == _TYPE_TRANSFER:
                return _transfer_decoder.decode(body)
            messages = _message_decoder.decode(body)
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            raise ProtocolError(f"a peer frame can't be decoded: {error}") from None
        source, target = self._source, self._target
        if source is not None:
            for message in messages:
                if message.source != source or message.target != target:
                    return self._drop_misaddressed(messages)
        return messages

    def _drop_misaddressed(self, messages: tuple[PeerMessage, ...]) -> tuple[PeerMessage, ...]:
        kept = tuple(m for m in messages if m.source == self._source and m.target == self._target)
        self.misaddressed += len(messages) - len(kept)
        return kept
