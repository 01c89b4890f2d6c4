"""The record store: the write buffer and the read cache in front of the disk, and checkpoints."""
