"""A cache backend for Django.

    CACHES = {"default": {"BACKEND": "balsadb.django.Cache", "LOCATION": "redis://db1:7001,db2:7001/1"}}

See `docs/redis-py-reference.md` for its options.
"""

from __future__ import annotations

from balsadb.django.backend import Cache

__all__ = ["Cache"]
