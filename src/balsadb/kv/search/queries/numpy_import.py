"""Imports numpy when a search first needs it, in a worker thread."""

from __future__ import annotations

from importlib import import_module
from typing import Final

from balsadb.kv.search.arguments import search_error
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter

_IMPORT_UNITS: Final = 50_000


def has_numpy(space: Keyspace) -> bool:
    """Import numpy once, and tell whether that has succeeded: it can't be tried twice in a process."""
    cache = space.state.search_cache
    if not cache.has_numpy and not cache.numpy_problem:
        problem = space.meter.offload(_IMPORT_UNITS, _try_numpy)
        cache.numpy_problem = cache.numpy_problem or problem  # another search may have tried meanwhile
        cache.has_numpy = not cache.numpy_problem
    return cache.has_numpy


def require_numpy(space: Keyspace, what: bytes) -> None:
    """Raise CommandFailed unless numpy can be imported. `what` is that by which the query searches."""
    if not has_numpy(space):
        raise search_error(
            b"ERR a search by %b needs numpy, which this node can't import: %b; "
            b"on a CPU below x86-64-v2, install numpy==2.3.5 and restart the node",
            what,
            space.state.search_cache.numpy_problem,
        )


def _try_numpy(meter: WorkMeter) -> bytes:
    """Return why numpy can't be imported, or nothing. From 2.4 on, it refuses CPUs below x86-64-v2."""
    try:
        import_module("numpy")
        import_module("numpy.ma")  # which numpy.unique would import on the event loop
        import_module("balsadb.kv.search.queries.evaluation.selection")
        import_module("balsadb.kv.search.queries.vectors.search")
    except (ImportError, RuntimeError) as error:
        return " ".join([f"{type(error).__name__}:", *str(error).split()]).encode(errors="replace")
    return b""
