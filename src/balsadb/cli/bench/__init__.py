"""`balsadb bench`: `command.py` declares flags and help, and imports `run.py` when it runs."""
