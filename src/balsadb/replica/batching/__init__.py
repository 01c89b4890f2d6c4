"""Whether commands wait for others, so that they share a batch, a sync and a round of messages.

A batch costs each node some hundred microseconds, whatever it holds. So with many clients it pays to wait a
moment for the next command, and with few clients it does not. What is here decides that, by guesses about how
clients and nodes come back. It never decides anything that safety depends on: any answer is correct.

The rest of the replica asks one question, "now, or wait until when?", and gets a `Wait`:

* `writes.py`: may the waiting writes of this node become a batch? It asks
  `clients.py` about the clients that were answered last, and `nodes.py` about the batches of other nodes.
* `reads.py`: may the waiting reads ask for a read index?
* `applying.py`: may a follower apply what is committed, or does it acknowledge its write first?
"""
