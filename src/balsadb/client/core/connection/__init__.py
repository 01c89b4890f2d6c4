"""One connection to a node.

connection.py  the handshake, the calls in flight, and the timeouts
states.py      its states and their transitions
events.py      what it makes of the bytes that it receives
dialect.py     what its node's errors mean
"""
