"""The map of the cluster.

cluster_map.py  the shards, their members and the silent servers, shared by the clients of one process
cursor.py       one client's position on the map: its shard, its next server, its backoff
unanswered.py   the silence of a server, added up over connections that were given up
hello.py        what a node reports about its cluster
lineage.py      when a client may change its cluster
failures.py     why servers could not be reached, for error messages
"""
