"""The client protocol: RESP2 and RESP3, as pure functions of bytes.

A connection owns one `CommandParser`. The connection feeds the parser the bytes from the socket and gets
complete commands back, each a non-empty list of `bytes`; the parser buffers the rest. Replies are encoded by
`encode_reply`. The Clerk uses the opposite pair, `encode_command` and `ReplyParser`.

Nothing here trusts the other side: memory is allocated for bytes that have arrived, never for the length that
a header claims. A protocol violation gets Redis' error message, and the connection closes after the replies
to the earlier commands; other connections are not affected. The result of parsing never depends on how the
network split the stream.

    parser.py   commands in                     (server)
    inline.py   inline commands                 (server, for `parser`)
    encode.py   replies out                     (server)
    decode.py   commands out, replies in        (Clerk)

Streamed RESP3 aggregates are not supported, since neither Redis clients nor BalsaDB send them. The server
encodes push messages, but `ReplyParser` rejects them.
"""
