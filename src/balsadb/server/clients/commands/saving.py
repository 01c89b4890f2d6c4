"""SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE.

Scripts send the first two to get a file, so they succeed only if one is written.
"""

from __future__ import annotations

from typing import Final

from balsadb.protocol.errors import SYNTAX_ERROR, wrong_arity
from balsadb.protocol.reply import ErrorReply, Reply, Status
from balsadb.server.clients.commands.info import last_backup_s
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word

_SAVING: Final = Status(b"Background saving started")
_SCHEDULED: Final = Status(b"Background saving scheduled")
_REWRITING: Final = Status(b"Background append only file rewriting started")
_IN_PROGRESS: Final = ErrorReply(b"ERR Background save already in progress")
_NO_FILE: Final = ErrorReply(
    b"ERR no file was written, and acknowledged writes are on disk already; "
    b"for a copy, run balsadb backup, or send BGSAVE to a node with --backup-dir"
)


def save(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """SAVE."""
    return _NO_FILE if len(argv) == 1 else wrong_arity(b"save")


def save_in_background(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """BGSAVE [SCHEDULE]."""
    if len(argv) > 2 or (len(argv) == 2 and word(argv[1]) != b"SCHEDULE"):
        return SYNTAX_ERROR
    is_busy = view.figures().get("backups") == "working"
    if is_busy and len(argv) == 1:
        return _IN_PROGRESS
    if not view.take_backup():
        return _NO_FILE
    return _SCHEDULED if is_busy else _SAVING


def rewrite_log(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """BGREWRITEAOF."""
    view.take_snapshot()
    return _REWRITING


def last_save(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """LASTSAVE."""
    return last_backup_s(view.status(), view) if len(argv) == 1 else wrong_arity(b"lastsave")
