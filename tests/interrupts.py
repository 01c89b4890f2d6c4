"""Raises an exception at one of the places where Python runs signal handlers."""

import gc
import inspect
import sys


class Interrupted(BaseException):
    """Stands in for KeyboardInterrupt, which would end pytest."""


def interrupt(step, work):
    """Interrupt `work` at its n-th start of a function or return from C; tell whether it came that far."""
    left = step

    def profile(frame, event, function):
        nonlocal left
        if event == "call":
            left -= not frame.f_code.co_flags & inspect.CO_GENERATOR  # closing one ignores exceptions
        elif event == "c_return":
            # No handler runs between a lock's `__enter__` and the block of its `with`.
            left -= function.__name__ != "__enter__" or frame.f_code.co_name == "__enter__"
        if left == 0:
            raise Interrupted

    gc.disable()  # finalizers ignore exceptions too
    try:
        sys.setprofile(profile)
        work()
    except Interrupted:
        return True
    finally:
        sys.setprofile(None)
        gc.enable()
    return False
