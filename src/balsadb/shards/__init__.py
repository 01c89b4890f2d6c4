"""Shards: how a database moves to a Raft group of its own, and how the groups keep each other informed.

docs/architecture/shards.md has the protocol. Like `replica`, this package does no I/O and reads no clock; a
server or the simulator gives it `Surroundings`. The replicated part is in `kv.apply.splitting`.
"""
