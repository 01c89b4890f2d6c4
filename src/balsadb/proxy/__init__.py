"""`balsadb proxy`: makes a cluster look like one Redis that never fails, to any Redis client.

    upstreams.py    the connections to the cluster, each a `Router`: shared, or dedicated to one client
    client.py       one client: parses its input, and runs it on a `client.failover` connection
    server.py       the listener, client sockets and memory limits
    forks.py        finds the clients that a Celery worker has forked
    resets.py       finds out whether a client has left without reading its reply
    http.py         health and metrics
    process.py      the event loop and signals

Only the last five do I/O. Sessions, retries and moves are decided by `client/core/`, as for the Clerk.
"""
