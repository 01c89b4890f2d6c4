"""`balsadb shard`, and how other commands find all shards of a cluster."""
