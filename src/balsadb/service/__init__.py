"""`balsadb serve --shards`: one service that runs a process for home's node, and one for each shard's."""
