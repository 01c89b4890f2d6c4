"""Fork safety: connections, sessions and locks belong to the process that created them.

A forked child inherits copies of them. Using those copies would steal the parent's replies and corrupt its
requests. So each object that holds such resources is notified in the child, right after the fork.
"""

from __future__ import annotations

import os
from typing import Protocol
from weakref import WeakSet


class Holder(Protocol):
    """An object with resources that must not be used in a forked child."""

    def _let_go(self) -> None:
        """Abandon the resources, without sending anything to the server and without taking a lock.

        In a forked child, a lock may be held forever by a thread that exists only in the parent.
        """


_holders: WeakSet[Holder] = WeakSet()


def tell_when_forked(holder: Holder) -> None:
    """Register `holder`, weakly, to have its `_let_go()` called in every forked child of this process."""
    _holders.add(holder)


def _tell() -> None:
    for holder in list(_holders):
        holder._let_go()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_tell)
