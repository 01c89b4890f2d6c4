"""The one place that holds the package's version."""

from importlib.util import find_spec

__version__ = "0.8.0"


def release_of(reported: str, is_after_0_3_0: bool) -> str:
    """Return the release of a node that reports this version. Release 0.4.0 reports 0.3.0.

    `is_after_0_3_0` says whether the node's reply has something that release 0.3.0 lacks.
    """
    return "0.4.0" if reported == "0.3.0" and is_after_0_3_0 else reported


def is_compiled() -> bool:
    """Tell whether this package was built with BALSADB_NATIVE=1 (docs/architecture/native.md)."""
    found = find_spec("balsadb.raft.node")
    return found is not None and found.origin is not None and not found.origin.endswith(".py")
