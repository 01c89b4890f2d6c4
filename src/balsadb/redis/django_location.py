"""Refuses the first piece of a URL that Django has split at its commas.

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
    """Raise UsageError if `url` is where a cache of Django would write, after splitting a longer URL."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return
    for alias, cache in settings.CACHES.items():
        location = cache.get("LOCATION")
        if not isinstance(location, str) or cache.get("BACKEND") == _OUR_BACKEND:
            continue
        first, *others = re.split("[;,]", location)
        is_cut = any("://" not in piece for piece in others)
        if is_cut and url == first and not _POOL_OPTIONS.isdisjoint(cache.get("OPTIONS") or ()):
            raise UsageError(
                f"CACHES[{alias!r}]: Django splits a LOCATION at its commas; put the URL in a list, "
                f"or use the backend {_OUR_BACKEND}"
            )
