"""Recognizes the keys of sessions, which never come from a local cache.

Django reads a session again just before it saves it, so that a logout in another process holds.
"""

from __future__ import annotations

import sys
from typing import Final

from django.conf import settings

_OF_DJANGO: Final = "django.contrib.sessions."
"""The beginning of the keys of Django's own engines, and of ours."""
_COPIES: Final = f"{_OF_DJANGO}cached_db"


class SessionKey(str):
    """The name of a session in the database."""

    __slots__ = ()


def is_of_session(key: object) -> bool:
    """Tell whether a key, as the program gives it, has the prefix of a session engine."""
    engine = sys.modules.get(settings.SESSION_ENGINE) if settings.configured else None
    prefix = getattr(getattr(engine, "SessionStore", None), "cache_key_prefix", _OF_DJANGO)
    return isinstance(key, str) and key.startswith((_OF_DJANGO, prefix))


def is_only_in_cache(key: object) -> bool:
    """Tell whether a key is that of a session, and no copy of one in Django's database."""
    return is_of_session(key) and not str(key).startswith(_COPIES)
