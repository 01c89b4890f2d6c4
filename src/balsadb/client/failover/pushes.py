"""Tells the messages that a node sends unasked from the replies to commands. No user's data decides that."""

from __future__ import annotations

from typing import Final

FLUSH: Final = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
"""Tells a client to empty its cache."""
_MESSAGES: Final[tuple[bytes, ...]] = (
    b"*3\r\n$7\r\nmessage\r\n",
    b"*4\r\n$8\r\npmessage\r\n",
    b"*3\r\n$8\r\nsmessage\r\n",
)
"""The beginnings of Pub/Sub messages in RESP2."""
_IN_BOTH_PROTOCOLS: Final[tuple[bytes, ...]] = _MESSAGES + tuple([b">" + one[1:] for one in _MESSAGES])
_REDIRECTED: Final = _MESSAGES[0] + b"$20\r\n__redis__:invalidate\r\n"


def as_push(frame: bytes, tag: bytes, only_listens: bool, monitors: bool) -> bytes:
    """Return a reply as the client gets it if it answers no command; empty if it answers one.

    `tag` is that of the connection, and empty early in its handshake. With `only_listens` it has subscribed
    in RESP2, so no command returns data.
    """
    if frame.startswith(b">"):
        return b"" if is_confirmation(frame) else frame
    if monitors and frame.startswith(b"+"):
        return b"+" + frame[1 + len(tag) :] if tag and frame.startswith(tag, 1) else b""
    return frame if only_listens and frame.startswith(_MESSAGES) else b""


def is_published(push: bytes) -> bool:
    """Tell whether a push is a Pub/Sub message, and not an invalidation or a line of MONITOR."""
    return push.startswith(_IN_BOTH_PROTOCOLS) and not push.startswith(_REDIRECTED)


def is_confirmation(frame: bytes) -> bool:
    """Tell whether a reply confirms SUBSCRIBE or one of its relatives. Its first element says that."""
    return frame.startswith((b"*3\r\n", b">3\r\n")) and frame[:64].split(b"\r\n", 3)[2].endswith(b"subscribe")
