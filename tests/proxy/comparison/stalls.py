"""Notices when an overloaded machine holds up a node or this process.

The proxy then rightly takes its node for frozen, and moves although the seed has no move there.
"""

import threading
import time

from balsadb.client.core.call import ClerkOptions

PING_SECONDS = 0.05
STALL_SECONDS = ClerkOptions().heartbeat_timeout - 0.2
"""A node sends a heartbeat every 0.2 s, so after a pause of this length one may be overdue."""


class Stalls:
    def __init__(self, operator):
        self.count = 0
        self._operator = operator
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._thread.start()

    def close(self):
        self._stopped.set()
        self._thread.join()
        self._operator.connection.socket.close()

    def _watch(self):
        heard_at = time.monotonic()
        while not self._stopped.wait(PING_SECONDS):
            self._operator.ask_all(["PING"])
            before, heard_at = heard_at, time.monotonic()
            self.count += heard_at - before > STALL_SECONDS
