"""Routing in a database that is spread over several shards.

placement.py  which shard's client has which call, also while the shards change
division.py   a command's slot, its parts, and their joined reply
whole.py      a call that runs as parts
"""
