"""The one place that holds the package's version."""

from importlib.util import find_spec

__version__ = "0.8.0"


def is_compiled() -> bool:
    """Tell whether this package was built with BALSADB_NATIVE=1 (docs/architecture/native.md)."""
    found = find_spec("balsadb.raft.node")
    return found is not None and found.origin is not None and not found.origin.endswith(".py")
