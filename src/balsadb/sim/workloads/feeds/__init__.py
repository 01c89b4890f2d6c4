"""What clients are told later than they asked, or without asking.

Commands that wait for an element, subscribers of channels and clients that follow keys are at all nodes at
once, and `writer.py` does what they wait for. `book.py` knows from the log what each of them has to hear.
"""

from balsadb.sim.workloads.feeds.feeds import Feeds

__all__ = ["Feeds"]
