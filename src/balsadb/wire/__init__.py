"""The peer protocol between servers, as pure functions of bytes.

A peer connection is one-directional. The dialler sends `Hello`, with its cluster, node id and store id. The
listener answers `Welcome`, or `Refused` with a reason, and sends nothing more. After a welcome, the dialler
sends frames of Raft messages until the connection closes. With a shared secret, both sides also prove during
the handshake that they know it (`proof.py`).

Each frame has a length, a checksum, a Raft group number and a type. Its body is MessagePack, which msgspec
decodes straight into the types of `raft/messages.py`. The length is checked before anything is buffered (4
KiB before the hello, 72 MiB after), the checksum before decoding, and types and ranges while decoding. So a
port scanner, a browser, a wrong version or a faulty network card only gets its own connection closed.

What is checked where:

    here            length, checksum, group, frame type, body types, ranges of all numbers, and that a message
                    comes from the node that said hello and is meant for this one
    server          protocol version, cluster, node and store ids in the hello
    raft            removed members, terms, indexes against the log, and the bytes of each entry

Encryption is left to TLS, if it is used (`server/peers/trust.py`). The checksum detects accidents, not
attacks: without TLS, nothing after the handshake is protected against an attacker on the path.
"""
