"""Redis commands as methods, with redis-py's names, arguments and results.

Each is defined once, for `Clerk`, `BlockingClerk` and batches (`client/commands/methods.py`).
"""

from __future__ import annotations

from balsadb.client.commands.bitmaps import Bitmaps
from balsadb.client.commands.hashes import Hashes
from balsadb.client.commands.key_scan import KeyScan
from balsadb.client.commands.keys import Keys
from balsadb.client.commands.lists import Lists
from balsadb.client.commands.methods import CommandHost
from balsadb.client.commands.scripts import Scripts
from balsadb.client.commands.sets import Sets
from balsadb.client.commands.sorted_sets import SortedSets
from balsadb.client.commands.streams import Streams
from balsadb.client.front import Text

__all__ = ["Commands"]


class Commands(
    Keys[Text],
    KeyScan[Text],
    Hashes[Text],
    Lists[Text],
    Sets[Text],
    SortedSets[Text],
    Streams[Text],
    Bitmaps[Text],
    Scripts[Text],
    CommandHost,
):
    """The command methods of all data types."""
