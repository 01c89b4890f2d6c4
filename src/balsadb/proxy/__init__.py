"""`balsadb proxy`: makes a cluster look like one Redis that never fails, to any Redis client.

    routes.py       which commands can share a connection, and which can be retried
    transaction.py  the commands between MULTI and EXEC, which are sent as a whole
    upstreams.py    the connections to the cluster, each a `ClerkCore`: shared, or dedicated to one client
    replies.py      one client's replies, in the order of its commands
    client.py       one client: runs its commands, and keeps its connection's state
    server.py       the listener, client sockets and memory limits
    http.py         health and metrics
    process.py      the event loop and signals

Only the last three do I/O. Sessions, retries and moves are decided by `client/core.py`, as for the Clerk.
"""
