"""What the nodes agree on: feature levels, the format of a batch, settings and the shard map."""
