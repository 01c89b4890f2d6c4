"""Runs in which clients meet long outages, foreign clusters and restores."""
