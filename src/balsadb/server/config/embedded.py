"""Completes a `ServeConfig` that a program has written for a `Node` in its own process."""

from __future__ import annotations

import os
from typing import Any

import msgspec

from balsadb.errors import UsageError
from balsadb.server.config.making import settings_from_certs
from balsadb.settings.serve import SETTINGS, ServeConfig
from balsadb.settings.setting import Setting


def complete_config(config: ServeConfig) -> ServeConfig:
    """Parse the values that are written as on the command line, and derive those that are left out.

    A configuration from `make_config` stays equal. Raises UsageError for a text that can't be parsed.
    """
    fields: dict[str, Any] = {one.field: _parse(one, getattr(config, one.field)) for one in SETTINGS.values()}
    derived = {"advertise": fields["listen"], "peer_listen": fields["cluster"].get(fields["id"])}
    if fields["certs"] and not fields["tls_cert"]:
        derived |= settings_from_certs(fields["certs"])
    fields |= {name: value for name, value in derived.items() if not fields[name]}
    if not fields["peer_listen"]:
        raise UsageError(f"`cluster` does not name node {config.id}; add it there, or give `peer_listen`")
    return msgspec.structs.replace(config, **fields)


def _parse(setting: Setting, value: object) -> object:
    if isinstance(value, os.PathLike):
        value = os.fspath(value)
    elif isinstance(value, int) and setting.is_text:
        value = ("yes" if value else "no") if isinstance(value, bool) else str(value)
    if not isinstance(value, str) or (setting.is_text and _is_only_for_programs(value)):
        return value
    return setting.parse(value, setting.name)


def _is_only_for_programs(text: str) -> bool:
    """Tell whether this is an empty default or an address with port 0, which the command line refuses."""
    return not text or text.endswith(":0")
