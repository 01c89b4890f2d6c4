"""Fork safety: connections, sessions and locks belong to the process that created them.

A child inherits copies of them. Using those would steal the parent's replies and corrupt its requests. So
their holders are notified in the child, before anything else runs there.
"""

from __future__ import annotations

import os
from typing import Protocol
from weakref import WeakSet


class Holder(Protocol):
    """An object with resources that must not be used in a forked child."""

    def _let_go(self) -> None:
        """Abandon the resources, without sending anything to the server and without taking a lock.

        A lock may be held by a thread that only the parent has.
        """


_holders: WeakSet[Holder] = WeakSet()


def tell_when_forked(holder: Holder) -> None:
    """Have `holder._let_go()` called in every child that this process gets while the holder lives."""
    _holders.add(holder)


def _tell() -> None:
    for holder in list(_holders):
        holder._let_go()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_tell)
