"""SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE.

Every acknowledged write is already on the disks of a majority, so the first three succeed without writing
anything. No dump.rdb appears: `balsadb backup` and `balsadb export` make files.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.errors import SYNTAX_ERROR, wrong_arity
from balsadb.kv.protocol.reply import OK, Reply, Status
from balsadb.server.clients.commands.info import last_backup_s
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word

_SAVING: Final = Status(b"Background saving started")
_REWRITING: Final = Status(b"Background append only file rewriting started")


def save(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """SAVE."""
    if len(argv) != 1:
        return wrong_arity(b"save")
    _note_save(view)
    return OK


def save_in_background(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """BGSAVE [SCHEDULE]."""
    if len(argv) > 2 or (len(argv) == 2 and word(argv[1]) != b"SCHEDULE"):
        return SYNTAX_ERROR
    _note_save(view)
    return _SAVING


def rewrite_log(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """BGREWRITEAOF. A node compacts its log by itself."""
    return _REWRITING


def last_save(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """LASTSAVE."""
    return _last_save_s(view) if len(argv) == 1 else wrong_arity(b"lastsave")


def _note_save(view: NodeView) -> None:
    # Scripts wait until LASTSAVE changes. So a save in the second that it shows counts for the next second.
    view.settings.saved_s = max(view.wall_ms() // 1000, _last_save_s(view) + 1)


def _last_save_s(view: NodeView) -> int:
    return max(last_backup_s(view.status(), view), min(view.settings.saved_s, view.wall_ms() // 1000))
