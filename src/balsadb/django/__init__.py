"""A cache backend for Django.

    CACHES = {"default": {"BACKEND": "balsadb.django.Cache", "LOCATION": ["balsadb://db1,db2,db3/1"]}}

See `docs/redis-py-reference.md` for its options.
"""

from __future__ import annotations

from balsadb.django.backend import Cache

__all__ = ["Cache"]
