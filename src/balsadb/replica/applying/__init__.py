"""Applies committed entries, and makes checkpoints between them."""
