"""Lets the nodes of one process take turns if they run in different threads.

While a script runs, it owns Python's recursion limit and the garbage collector's youngest generation, which
all threads share. Commands run in time slices, and give both back at the end of each.
"""

from __future__ import annotations

from threading import RLock
from typing import Final

INTERPRETER: Final = RLock()
"""Held for each time slice. Python runs one thread at a time anyway."""
