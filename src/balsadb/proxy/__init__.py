"""`balsadb proxy`: makes a cluster look like one Redis that never fails, to any Redis client.

    upstreams.py     the connections to the cluster, each a `Router`: shared, or dedicated to one client
    clients.py       what all clients share
    client.py        one client: parses its input, and runs it on a `client.failover` connection
    states.py        a client's states, and the table of transitions
    policy.py        how long its commands wait, and how they fail
    waits.py         its blocking commands
    put_back.py      the commands that undo a pop
    stopping.py      the replies of a proxy that stops
    resends.py       the resend guard
    workers.py       what Celery and RQ need on full disks, and after a restore
    declarations.py  lets Celery declare a queue on full disks
    as_node.py       what our own clients need of a node
    role.py          makes a node's replies those of a primary
    probe.py         asks whether the cluster serves, and whether it needs a password
    server.py        the listener, client sockets and memory limits
    http.py          health and metrics
    process.py       the event loop and signals

Only the last four do I/O. Sessions, retries and moves are decided by `client/core/`, as for the Clerk.
"""
