"""Failures that a policy can put in the place of the core's."""

from __future__ import annotations

from balsadb.errors import NotApplied


class Loading(NotApplied):
    """A failure that the client gets as -LOADING, which libraries treat as a connection error."""
