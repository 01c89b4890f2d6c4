"""Raises an exception at one of the places where Python runs signal handlers."""

import gc
import inspect
import sys


class Interrupted(BaseException):
    """Stands in for KeyboardInterrupt, which would end pytest."""


def interrupt(step, work, exception=Interrupted):
    """Interrupt `work` at its n-th start of a function or return from C; tell whether it came that far."""
    left = step
    is_done = False

    def profile(frame, event, _):
        nonlocal left
        if is_done:  # removing this function may run an audit hook
            return
        if event == "call":
            left -= not frame.f_code.co_flags & inspect.CO_GENERATOR  # closing one ignores exceptions
        elif event == "c_return":
            left -= 1
        if left == 0:
            raise exception

    gc.disable()  # finalizers ignore exceptions too
    try:
        sys.setprofile(profile)
        work()
        is_done = True
    except exception:
        return True
    finally:
        sys.setprofile(None)
        gc.enable()
    assert left > 0, "the exception was swallowed"
    return False
