"""The replicated state machine: the data and the commands, without any network, disk or clock.

The log says which batches of commands ran and in which order; this package says what they do.

    apply/     takes an entry's batch once and in order (rules P2, P5), and runs its commands
    commands/  the command table and the handlers
    state/     the keyspace as commands see it, sessions, scripts
    rdb/       Redis' format of values, for DUMP and RESTORE
    types/     hashes, sorted sets, streams and their B+-tree
    store/     records in memory in front of those on disk, and checkpoints
    protocol/  replies, errors, limits, feature levels, the format of a batch

Each subpackage imports only those listed below it.

The state machine has three properties:

* *Deterministic* (rule S4). Nothing here looks at a clock, at randomness, at a node's settings or at the
  iteration order of a Python set; every limit is a constant in `protocol.limits`. So replicas that apply the
  same log agree, byte for byte, and RAFT DIGEST lets an operator check that they do (rule S8).
* *Total.* Every payload of a known format version can be applied: a malformed batch changes nothing and is
  counted as an alarm, and a malformed command gets an error reply. An unknown version stops the node, because
  running on would make replicas diverge.
* *Atomic.* A command makes all its changes or none; a transaction's writes are buffered, and then merged or
  dropped as a whole.

Reads run against the same keyspace between entries, or inside an entry as local slots (rule P6).
"""
