"""A session engine for Django: `SESSION_ENGINE = "balsadb.django.sessions"`."""

from __future__ import annotations

from pickle import UnpicklingError
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.contrib.sessions.backends import cache

__all__ = ["SessionStore"]

_UNREADABLE: Final = (
    UnpicklingError,
    AttributeError,
    EOFError,
    ImportError,
    LookupError,
    TypeError,
    ValueError,
)
"""What a cookie that is no key raises, or a stored value that this program can't deserialize."""


class SessionStore(cache.SessionStore):
    """Django's engine `cache`, except that a failed read raises its error.

    That engine takes the session for missing, so the response deletes the visitor's cookie.
    """

    _session_key: str | None

    def load(self) -> Any:
        """Return the session's data. A session that is missing or unreadable begins anew."""
        try:
            data = self._cache.get(self.cache_key)
        except _UNREADABLE:
            data = None
        if data is None:
            self._session_key = None
            return {}
        return data

    async def aload(self) -> Any:
        """See `load`."""
        return await sync_to_async(self.load)()
