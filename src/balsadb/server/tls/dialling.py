"""Connects to a node that may not speak TLS yet."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from balsadb.util.tls import NO_TLS


async def dial[T](
    connect: Callable[[Mapping[str, Any]], Awaitable[T]], tls: Mapping[str, Any], *, or_plaintext: bool
) -> T:
    """Call `connect` with asyncio's `tls` arguments.

    With `or_plaintext`, call it again without them if the other side speaks no TLS. A refused certificate is
    never a reason for that.
    """
    try:
        return await connect(tls)
    except (ConnectionResetError, ssl.SSLError) as error:
        if not (tls and or_plaintext) or (isinstance(error, ssl.SSLError) and error.reason not in NO_TLS):
            raise
    return await connect({})
