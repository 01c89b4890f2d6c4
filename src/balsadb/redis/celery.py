"""Importing this module registers `balsadb://` as a Celery broker and result backend.

import balsadb.redis.celery

app = Celery(broker="balsadb://db1:7001,db2:7001", backend="balsadb://db1:7001,db2:7001/1")
"""

from __future__ import annotations

import re
from typing import Any

from celery.app.backends import BACKEND_ALIASES
from celery.backends.redis import RedisBackend

import balsadb.redis.kombu  # noqa: F401  # the broker
from balsadb.redis.connection import Connection, SSLConnection
from balsadb.redis.settings import read_url


class Backend(RedisBackend):
    """Celery's Redis result backend, with failover connections.

    It uses redis-py's own `PubSub`, not ours, which would hide a lost connection. Celery must see that error,
    so that it fetches the results that were published in the meantime.
    """

    connection_class_ssl = SSLConnection

    def _params_from_url(self, url: str, defaults: dict[str, Any]) -> dict[str, Any]:
        found, tls = read_url(url)
        if tls:
            found = {"ssl_cert_reqs": "required", "ssl_check_hostname": True, **found}
        kind = SSLConnection if tls else Connection
        return {"connection_class": kind, **defaults, "port": None, **found}

    def as_uri(self, include_password: bool = False) -> str:
        """Return the URL, with the password masked unless `include_password` is set."""
        url = self.url or ""
        return url if include_password else re.sub(r"(://[^/]*?:)[^/]*@", r"\1**@", url)


for scheme in "balsadb", "balsadbs":
    BACKEND_ALIASES[scheme] = f"{__name__}:Backend"
