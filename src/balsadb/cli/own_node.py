"""Lets commands reach the cluster of a node with that node's settings, where BALSADB_CONFIG names them."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from balsadb.settings.values import parse_hosts
from balsadb.util.address import format_address, parse_address

CONFIG_VARIABLE: Final = "BALSADB_CONFIG"
CLIENT_PORT: Final = 7001


def own_flags() -> dict[str, str]:
    """Return the flags that lead to the node's cluster, by name; none without a readable file of settings."""
    path = os.environ.get(CONFIG_VARIABLE, "")
    if not os.access(path, os.R_OK):
        return {}
    from balsadb.server.config import SETTINGS, read_config_file  # imported late, because it is rarely needed

    settings = read_config_file(path)
    for setting in SETTINGS.values():
        if value := os.environ.get(setting.variable):
            settings[setting.name] = value
    flags: dict[str, str] = {
        name: str(settings[name]) for name in ("certs", "password_file") if name in settings
    }
    for name in "tls_ca", "tls_cert", "tls_key":
        if name in settings:
            flags[f"balsadb_{name}"] = str(settings[name])
    servers = _servers(settings)
    return {"servers": servers, **flags} if servers else {}


def _servers(settings: Mapping[str, object]) -> str:
    listen = str(settings.get("listen", ""))
    hosts = settings.get("peers", settings.get("name"))
    if "peers" not in settings and (hosts is None or "advertise" in settings):
        return str(settings.get("advertise", listen))
    port = parse_address(listen, "--listen")[1] if listen else CLIENT_PORT
    return ",".join(format_address(host, port) for host in parse_hosts(hosts, "peers"))
