"""The clients' decisions as a pure state machine: events in, actions out.

router.py     what a frontend drives; it has a client for each shard
status.py     what a frontend may ask about a router
spread/       which shard's client gets a call, and calls that are divided among several
shard/        a shard's client: one queue, one session, and the rule for retries
connection/   one connection: its states, its handshake, and the events that its bytes stand for
cluster/      the map of the cluster, which tells the server to try next
context.py    the settings and the output that all parts of a router share
call.py       options, actions and calls
session.py    the sequence numbers of writes
waiting.py    when a blocking command ends
"""
