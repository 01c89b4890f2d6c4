"""Diagnoses a shard from the status that its servers report. No I/O.

Each rule checks one thing and yields the problem and its remedy. A *fact* is a field of the reply to RAFT
STATUS or RAFT MEMBERS; one that a server does not report is not checked.
"""
