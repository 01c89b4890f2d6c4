"""Refuses the pieces of a URL that Django has split at its commas.

Django's Redis backend and django-redis read `"balsadb://db1,db2,db3/1"` as three servers, and write to the
first. That piece is a valid URL of database 0, so only Django's settings tell that it is not what was meant.
"""

from __future__ import annotations

import re
import sys
from typing import Final

from balsadb.errors import UsageError

_POOL_OPTIONS: Final = frozenset({"pool_class", "CONNECTION_POOL_CLASS"})
_OUR_BACKEND: Final = "balsadb.django.Cache"


def refuse_piece(url: str) -> None:
    """Raise UsageError if `url` is a piece of a longer URL in Django's settings of a cache."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return
    for alias, cache in settings.CACHES.items():
        if cache.get("BACKEND") == _OUR_BACKEND or _POOL_OPTIONS.isdisjoint(cache.get("OPTIONS") or ()):
            continue
        location = cache.get("LOCATION") or ""
        pieces = re.split("[;,]", location) if isinstance(location, str) else list(location)
        if url in pieces and any("://" not in piece for piece in pieces[1:]):
            raise UsageError(
                f"CACHES[{alias!r}]: its URL is split at the commas; put the whole URL in a list, "
                f"or use the backend {_OUR_BACKEND}"
            )
