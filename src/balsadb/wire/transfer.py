"""The messages of a snapshot transfer, which uses a connection of its own.

    sender                                  receiver
    Hello(purpose=STATE)            ->
                                    <-      Welcome
    Offer: files, lengths, checksums ->
                                    <-      Resume: where to begin, or at the end when nothing is needed
    Chunk, Chunk, Chunk ...         ->
                                    <-      Installed: the index from which it continues with the log

Every frame has a checksum, and so has every file as a whole. If the connection breaks, the receiver keeps
what it has, and resumes from there when the same files are offered again.
"""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from balsadb.wire.handshake import Counter

FILES_MAX = 100_000
"""Maximum number of files in a snapshot."""
CHUNK_BYTES_MAX = 256 * 1024
"""Maximum number of file bytes in one `Chunk`."""

type FileName = Annotated[str, Meta(pattern=r"^[A-Za-z0-9_-][A-Za-z0-9._-]{0,99}\Z")]
"""A plain file name, never a path or a hidden file, because the receiver creates it in its directory."""


class StateFile(msgspec.Struct, frozen=True, array_like=True):
    """One file of a snapshot."""

    name: FileName
    length: Counter
    checksum: Counter
    """CRC-32C of the whole file."""


class Offer(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Describes the snapshot that the sender has."""

    index: Counter
    """Applied index of the snapshot."""
    term: Counter
    """Term of the last entry that the snapshot covers."""
    files: Annotated[tuple[StateFile, ...], Meta(max_length=FILES_MAX)]

    @property
    def length(self) -> int:
        """Bytes of all files together."""
        return sum(file.length for file in self.files)


class Resume(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The receiver's reply to an `Offer`: the file and offset at which the sender must start."""

    file: Counter
    """Index into `Offer.files`; equal to the number of files if the receiver needs nothing."""
    offset: Counter


class Chunk(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A piece of a file; pieces come in order and without gaps."""

    file: Counter
    offset: Counter
    data: Annotated[bytes, Meta(max_length=CHUNK_BYTES_MAX)]


class Installed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The receiver's final message, which ends the transfer."""

    index: Counter
    """The receiver's applied index now; 0 if it could not install the snapshot."""


Transfer = Offer | Resume | Chunk | Installed
