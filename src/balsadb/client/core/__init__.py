"""The Clerk's decisions as a pure state machine: events in, actions out.

clerk_core.py       which connection takes new calls, and what a disconnect means
call.py             the options, actions and calls that the core shares with its frontends
call_queue.py       pending calls: which can be sent, and the outcome of each
session.py          the sequence numbers of writes
waiting.py          when a blocking command ends
link.py             one connection, and how long it has been silent
server_selector.py  which server to try next
topology.py         what the cores of one process have learned about a cluster
"""
