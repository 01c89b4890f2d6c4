"""Finds reference cycles. A node freezes the objects of a long read, so a cycle keeps its read view open."""

import contextlib
import gc


@contextlib.contextmanager
def no_cycles():
    """Fail if the block leaves objects of the package that only the garbage collector would free."""
    was_enabled = gc.isenabled()
    gc.collect(0)
    gc.disable()
    try:
        yield
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect(0)
        left = {type(one) for one in gc.garbage if str(type(one).__module__).startswith("balsadb.")}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        if was_enabled:
            gc.enable()
    assert not left, f"in reference cycles: {left}"
