"""Sorted sets, and the positions that are stored in them."""
