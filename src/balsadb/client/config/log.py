"""What the client libraries write to Python's `logging`."""

from __future__ import annotations


def warn(message: str) -> None:
    """Log a warning to the logger `balsadb.client`."""
    import logging  # it takes a while to import

    logging.getLogger("balsadb.client").warning(message)
