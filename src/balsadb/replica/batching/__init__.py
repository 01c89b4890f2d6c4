"""Heuristics that delay commands so that they share a batch, an fsync and a round of messages.

A batch costs each node a few hundred microseconds, whatever its size. Waiting briefly for more commands
therefore pays off with many clients, but not with few. Safety never depends on these heuristics: they affect
only timing.

The replica asks "now, or wait until when?" and gets a `Wait`:

* `writes.py`: may the waiting writes of this node become a batch? `clients.py` predicts whether the clients
  that were just answered will send more.
* `reads.py`: may the queued reads send a ReadIndex request?
* `applying.py`: may a follower apply committed entries now, or does it acknowledge its log write first?
"""
