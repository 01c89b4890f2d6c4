"""`balsadb member` and `balsadb transfer`: `command.py` declares flags and help, `run.py` does the work."""
