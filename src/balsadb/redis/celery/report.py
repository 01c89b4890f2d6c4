"""Lets `celery report` and `celery inspect conf` show a `redis://` URL that names several servers.

To mask its password, Celery parses the URL without regard to `broker_transport`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any, Final

from kombu import Connection

type Filter = Callable[[Mapping[Any, Any]], dict[Any, Any]]

_URLS: Final = "broker_url", "broker_read_url", "broker_write_url"


def with_transport(hide: Filter) -> Filter:
    """Wrap the function that hides the secrets of Celery's settings."""

    @wraps(hide)
    def wrapped(settings: Mapping[Any, Any]) -> dict[Any, Any]:
        transport = settings.get("broker_transport")
        urls = {name: url for name in _URLS if transport and (url := settings.get(name))}
        masked = {name: Connection(url, transport=transport).as_uri() for name, url in urls.items()}
        return hide({name: value for name, value in settings.items() if name not in urls}) | masked

    return wrapped
