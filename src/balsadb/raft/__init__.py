"""Consensus: servers agree on one log, and make progress while a majority of them is alive.

This package is the Raft algorithm (Ongaro and Ousterhout 2014; Ongaro's thesis 2014) as a pure state machine:
messages go in, a `Ready` comes out. It opens no file or socket, reads no clock and has no randomness of its
own, so the same inputs always give the same outputs and a simulator can replay them.

How a proposal travels:

1. `Node.propose` appends it to the leader's log in memory (`replication.py`), or sends it to the leader.
2. `Node.ready` hands out one `WriteBatch` for the disk and one `Append` per follower; the disk write and
   replication run in parallel. Followers that are not needed for a majority get their `Append` up to a tick
   later (`thrifty.py`).
3. A follower runs the consistency check (`following.py`), writes the entries, and acknowledges those that
   match the leader's log **and** are durable. The core holds back messages that depend on the disk until
   `Node.persisted` (`durability.py`), so that no driver can send one too early.
4. When a quorum (`quorum.py`) has an entry of the leader's own term on disk, that entry and all earlier ones
   are committed. `Ready.committed` hands them to the state machine (`applying.py`) on every node.

Elections: a node that stops hearing its leader asks for pre-votes, then for votes (`election.py`); a leader
that stops hearing a quorum steps down. ReadIndex is in `reads.py`, the legal role changes in
`transitions.py`, the state of each role in `roles.py`, the shared state in `core.py`, and the invariants in
`invariants.py`.

Log compaction: a durable checkpoint replaces old entries (`Node.compact`). A follower that needs compacted
entries is listed in `Ready.snapshots`, and the driver sends it a snapshot. Leadership transfer is in
`handover.py`.

Membership changes: a new node receives the log as a learner. Once it has caught up, the leader makes it a
voter through joint consensus (`membership.py`).
"""
