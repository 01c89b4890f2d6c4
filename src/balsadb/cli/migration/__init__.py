"""Import from Redis and Valkey, and export to them.

command.py        the flags of `balsadb import`
selection.py      which databases are taken, and where they go
target.py         the cluster that is written to
failures.py       what could not be copied
slices.py         values that are too large for one payload
stream_groups.py  the consumer groups of such a stream
batches.py        cuts by bytes
progress.py       progress bars

From a running source:

login.py          its address, password and TLS
server.py         one of its servers, which must stay the same one
source.py         all of them: one, or the masters of a cluster
following.py      which keys its clients change meanwhile
copying.py        makes some keys here what they are there
importer.py       passes over all keys
importing.py      the order of the passes, and the result

`files/` has `balsadb import FILE` and `balsadb export`.
"""
