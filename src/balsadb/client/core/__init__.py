"""The Clerk's decisions as a pure state machine: events in, actions out.

router.py           the core that frontends drive: in a spread database, one `Lane` for each shard
lane.py             a core as one of several
lane_queue.py       a queue whose calls can move to another lane
placement.py        which lane has which call, also while the shards change
division.py         a command's slot, its parts, and their joined reply
whole.py            a call that runs as parts
clerk_core.py       which connection takes new calls, and what a disconnect means
call.py             the options, actions and calls that the core shares with its frontends
call_queue.py       pending calls: which can be sent, and the outcome of each
session.py          the sequence numbers of writes
waiting.py          when a blocking command ends
link.py             one connection, and how long it has been silent
lineage.py          when a client may change its cluster
route.py            which shard to talk to
server_selector.py  which server to try next
topology.py         what the cores of one process have learned about a cluster
"""
