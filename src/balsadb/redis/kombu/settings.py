"""Resolves the URL and the settings of a kombu connection, which then mean what they do with `redis://`.

kombu can't parse a URL with several servers. So the transport does it, and writes the result into the
connection's attributes, from which kombu makes clones and the keys of its pools.
"""

from __future__ import annotations

import re
from typing import Any, Final

from kombu import Connection
from kombu.transport import get_transport_cls
from kombu.utils.imports import symbol_by_name

from balsadb.client.config.servers import SCHEMES
from balsadb.redis.settings import find_settings, list_servers, split_query

OPTIONS: Final = "connection"
"""The transport option that holds a URL's other settings for redis-py."""
DRIVER: Final = "balsadb"
SCHEME_OF_TLS: Final = "balsadbs"
OWN_SCHEMES: Final = "balsadb", SCHEME_OF_TLS
_ATTRIBUTES: Final = {"userid": "username", "password": "password", "virtual_host": "db", "port": "port"}
"""Those of a kombu connection, with their names in redis-py."""
_switch_of_kombu: Final = Connection.switch


class Servers(str):
    """A connection's `hostname`. It tells clones what the program has said besides the URL."""

    given: dict[str, Any]


class Alternate(str):
    """One of several brokers. Its text has only the servers, since Celery can't mask our URLs."""

    url: str

    @classmethod
    def of(cls, url: str) -> Alternate:
        """Return the alternate for a URL."""
        made = cls(split_query(url)[0].partition("://")[2].rpartition("@")[2].partition("/")[0])
        made.url = url
        return made


def _own_transport(client: Any, url: str) -> Any:
    """Return our transport, as the program has named it, if a URL is for it; else None."""
    scheme, mark, _ = url.partition("://")
    if not mark or scheme not in SCHEMES:
        return None
    named = client._initial_params["transport"]
    if named and named not in OWN_SCHEMES and get_transport_cls(named).driver_name == DRIVER:
        return named
    return scheme if scheme in OWN_SCHEMES else None


def in_words_of_redis_py(url: str) -> str:
    """Translate Celery's spelling in a URL, `ssl_cert_reqs=CERT_REQUIRED`."""
    return re.sub(r"(?<=[?&]ssl_cert_reqs=)CERT_(\w+)", lambda found: found[1].lower(), url)


def load_provider(settings: dict[str, Any]) -> None:
    """Let a `credential_provider` replace the login, as Celery does. A URL gives the name of its class."""
    if provider := settings.get("credential_provider"):
        settings["credential_provider"] = (
            symbol_by_name(provider)() if isinstance(provider, str) else provider
        )
        settings.pop("username", None)
        settings.pop("password", None)


def configure(client: Any) -> None:
    """Resolve the settings of a kombu connection, unless that is done."""
    if not isinstance(client.hostname, Servers):
        vars(client).setdefault("given", {name: getattr(client, name) for name in (*_ATTRIBUTES, "ssl")})
        settings = _find_settings(client)
        client.hostname = Servers(list_servers(settings.pop("host")))
        client.hostname.given = client.given
        for attribute, name in _ATTRIBUTES.items():
            setattr(client, attribute, settings.pop(name, None))
        client.virtual_host = str(client.virtual_host)
        tls = {name: settings.pop(name) for name in list(settings) if name.startswith("ssl_")}
        client.ssl = settings.pop("ssl") and {"ssl_cert_reqs": "required", **tls}
        client.heartbeat = float(settings.pop("heartbeat", 0)) or client.heartbeat
        client.transport_options = {**client.transport_options, OPTIONS: settings}
    client.given = client.hostname.given
    client.alt = [Alternate.of(url) if _own_transport(client, url) else url for url in client.alt]


def _find_settings(client: Any) -> dict[str, Any]:
    arguments = {name: getattr(client, attribute) for attribute, name in _ATTRIBUTES.items()}
    arguments["db"] = str(arguments["db"] or "").strip("/") or None
    arguments |= client.ssl if isinstance(client.ssl, dict) else {}
    url = in_words_of_redis_py(client.hostname or "")
    if client.ssl or client.transport_cls == SCHEME_OF_TLS or re.search(r"[?&]ssl_\w+=", url):
        arguments["ssl"] = True
    if "://" in url:
        settings = find_settings(url, arguments)
    else:
        if url and not client.alt:
            arguments["port"] = client.port or SCHEMES["redis"]
        settings = find_settings(
            None, {**client.transport_options.get(OPTIONS, {}), **arguments, "host": url}
        )
    return settings


def switch(client: Any, url: str) -> None:
    """Go to the next of several brokers. This replaces kombu's method, which can't parse our URLs.

    A URL inherits nothing from the one before it. A bare host inherits everything else.
    """
    url = url.url if isinstance(url, Alternate) else url
    if isinstance(client.hostname, Servers):
        client.given = client.hostname.given
    transport = _own_transport(client, url)
    if not (transport or hasattr(client, "given")):
        _switch_of_kombu(client, url)
        return
    vars(client).setdefault("given", {**dict.fromkeys(_ATTRIBUTES), "ssl": client.ssl})
    if "://" in url:
        client.transport_options = {**client.transport_options, OPTIONS: {}}
        attributes = client.given
    else:
        attributes = {name: getattr(client, name) for name in client.given}
    client._initial_params.update(attributes)
    vars(client).update(attributes)
    _switch_of_kombu(client, "" if transport else url)
    if transport:
        client.hostname = url
        client.transport_cls = transport
