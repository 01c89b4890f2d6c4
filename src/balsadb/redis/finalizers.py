"""Makes code that sets a context variable safe to call from a finalizer.

In Python 3.11 the garbage collector can run inside `ContextVar.set`. If a finalizer then sets any variable of
the same context, the outer call uses freed memory, and the process may crash.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import copy_context


def call_within(manager: AbstractContextManager[None], function: Callable[[], object]) -> None:
    """Call a function in a `with` block, and let both change only a copy of the current context."""

    def call() -> None:
        with manager:
            function()

    copy_context().run(call)
