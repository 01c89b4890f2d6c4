"""The way of a write into the log."""
