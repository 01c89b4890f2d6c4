"""Records by their storage keys: the write buffer and cache in front of the disk, and checkpoints."""
