"""One server of the replicated state machine, without its sockets, files and clocks.

A `Replica` combines a Raft node with a state machine, so that any server can serve any client:

1. Commands arrive as `Request`s, each a run of pipelined commands from one connection. `ConnectionOrder`
   makes a connection's requests take effect in the order sent (rule P6).
2. Writes that arrive in one turn of the event loop, or shortly after (`batching/`), become **one** payload,
   tagged with its origin (node, boot, sequence), and are proposed to Raft. A leader appends the payload; a
   follower forwards it to the leader. It can be appended *only in the term* in which it was proposed
   (`writes/`, rules P1-P3).
3. Reads that arrive in one turn share **one** ReadIndex request (`reads/`, rules R1-R4).
4. When this node applies the payload's entry (`applying/`), it answers the requests from the results. If it
   applies an entry of a later term first, the payload can never commit, and its requests are proposed again.
   So clients of the surviving nodes see a leader crash as a pause, not an error. A follower may briefly defer
   applying entries that none of its clients waits for.
5. Keys that an entry or a read needs are prefetched from disk before it runs (`applying/prefetch.py`).
6. Applied changes are periodically frozen into a checkpoint and written to disk, which allows log compaction
   (`applying/checkpoints.py`). A snapshot from another node can replace the local state (rules C1-C5).

`requests/` admits requests and lists the queues in which they wait. `blocking/` holds BLPOP and its kin,
`space/` eviction and full disks, `recovery/` failed commands and divergence, and `cluster/` the members.

Everything is decided synchronously inside `Replica.turn`, which returns what the driver has to do.
The server and the simulator run this same object.
"""
