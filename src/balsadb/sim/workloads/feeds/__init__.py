"""Workloads for delayed and pushed replies: blocking commands, Pub/Sub and change feeds.

Blocked clients (`waiters`), subscribers (`listeners`) and readers of CHANGES (`watchers`) run at all nodes at
once, and `writer` produces what they wait for. `book` derives from the log what each must receive.
"""

from balsadb.sim.workloads.feeds.feeds import Feeds

__all__ = ["Feeds"]
