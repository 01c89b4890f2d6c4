"""`balsadb backup` and `balsadb restore`."""
