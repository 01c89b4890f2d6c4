"""The format of `META`, a small checksummed file with this node's identity. It is replaced atomically.

offset  size  field
0       8     "BALSMETA"
8       4     format version, little endian
12      4     length of the content
16      4     CRC-32C of the content
20      ...   content: a `Meta` as MessagePack
"""

from __future__ import annotations

import struct

import msgspec

from balsadb.errors import DataError
from balsadb.raft.types import NodeId
from balsadb.storage.wal.recovery import REPLACE
from balsadb.util import crc32c
from balsadb.util.messagepack import Decoder

FORMAT_VERSION = 1
MAGIC = b"BALSMETA"
META_BYTES_MAX = 1 << 20
"""Maximum size of `META`. A larger file is rejected as corrupt."""
STORE_ID_BYTES = 16

_HEADER = struct.Struct("<8sIII")
_VERSION = struct.Struct("<8sI")


class Meta(msgspec.Struct, frozen=True):
    """What a node must know about itself before it reads its log."""

    node_id: NodeId
    store_id: bytes
    """Random id that distinguishes this data directory from any other with the same node id (rule W5)."""
    cluster_text: str
    """The initial members: the value of `--cluster` at the first start. Empty if the node joined later."""
    cluster_id: bytes = b""
    """The cluster id, once it has been learned from the log; empty until then."""
    boot: int = 0
    """Boot counter; incremented and synced at each start, before anything is proposed (rule P2)."""
    admitted: bool = False
    """True once this node may vote: no other data directory can have used its node id (rule W5).

    For an initial member, all other initial members have confirmed that. For a node that joined later, the
    log has recorded its store id.
    """
    met: dict[NodeId, bytes] = {}
    """For each peer, the store id that it presented on its first connection with this node."""
    restored: bytes = b""
    """Checksum of the backup from which this directory was restored; empty if there was none (rule M4)."""
    inherited: tuple[bytes, ...] = ()
    """The ancestors of the restored cluster, which its first leader records in the log."""
    home_replaced: bool = False
    """True while this node of a shard must not serve, because another cluster has replaced its home."""
    abandoned: bool = False
    """True if this node must never serve again, because its shard has begun a new log (rule D11)."""

    @property
    def joined(self) -> bool:
        """Tell whether this node joined an existing cluster instead of being an initial member."""
        return not self.cluster_text

    @property
    def unknown(self) -> bool:
        """Tell whether this node is joining and has never reached a member.

        No member knows its node id then, so it may be restarted with a different node id.
        """
        return self.joined and not (self.met or self.admitted)


_DECODER = Decoder(Meta)


def encode_meta(meta: Meta) -> bytes:
    """Encode `meta` as the content of the `META` file."""
    content = msgspec.msgpack.encode(meta)
    return _HEADER.pack(MAGIC, FORMAT_VERSION, len(content), crc32c.value(content)) + content


def decode_meta(path: str, data: bytes) -> Meta:
    """Decode the content of a `META` file; `path` is for messages. Raises DataError if it is invalid."""
    if len(data) >= _VERSION.size:
        magic, version = _VERSION.unpack_from(data)
        if magic == MAGIC and version > FORMAT_VERSION:
            problem = f"it has format version {version}, and this program knows {FORMAT_VERSION}"
            raise DataError(path, 8, problem, "Start the version of BalsaDB that wrote it")
    if len(data) < _HEADER.size:
        raise DataError(path, len(data), "the file ends within its header", REPLACE)
    magic, version, length, checksum = _HEADER.unpack_from(data)
    if (magic, version) != (MAGIC, FORMAT_VERSION):
        raise DataError(path, 0, "this is not the identity of a BalsaDB node", REPLACE)
    content = data[_HEADER.size :]
    if len(content) != length:
        raise DataError(path, 12, f"{length} bytes are announced and {len(content)} are there", REPLACE)
    if crc32c.value(content) != checksum:
        raise DataError(path, _HEADER.size, "the content fails its checksum", REPLACE)
    try:
        meta = _DECODER.decode(content)
    except msgspec.MsgspecError as error:
        raise DataError(path, _HEADER.size, f"the content makes no sense: {error}", REPLACE) from error
    if len(meta.store_id) != STORE_ID_BYTES:
        raise DataError(path, _HEADER.size, f"the store id has {len(meta.store_id)} bytes", REPLACE)
    return meta
