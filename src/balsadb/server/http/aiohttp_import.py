"""Importing aiohttp without the certificates that only its client needs.

When it is imported, aiohttp reads all that the system trusts, twice: half of the time that this takes, and a
fifth of a node's start. `balsadb serve` is never an HTTP client. Another program that runs a node may be one,
and imports aiohttp as it is.
"""

from __future__ import annotations

import ssl


def import_for_serving() -> None:
    """Import aiohttp, whose client trusts no certificate from then on. No other thread may use TLS
    meanwhile."""
    ssl.SSLContext.set_default_verify_paths = _load_no_certificates  # type: ignore[method-assign]
    try:
        import aiohttp  # noqa: F401
    finally:
        del ssl.SSLContext.set_default_verify_paths  # the one of its base class is back


def _load_no_certificates(self: ssl.SSLContext) -> None:
    """Stand in for the method that reads the system's certificates."""
