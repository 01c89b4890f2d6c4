"""The proxy's process: sets up the event loop, signal handlers and open file limit, and runs a proxy."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal

import uvloop

from balsadb.daemon import open_files, systemd
from balsadb.daemon.event_log import event_log
from balsadb.proxy.config import ProxyConfig
from balsadb.proxy.server import SPARE_FILES, Proxy
from balsadb.util.address import format_addresses
from balsadb.util.password_file import PASSWORD_VARIABLE


async def _serve(config: ProxyConfig) -> None:
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    loop.set_exception_handler(
        lambda _, context: event_log.unexpected(str(context.get("message")), context.get("exception"))
    )
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, lambda: task.cancelling() or task.cancel())
    with contextlib.suppress(asyncio.CancelledError):
        proxy = Proxy(config)
        for name in filter(os.environ.get, (PASSWORD_VARIABLE, f"{PASSWORD_VARIABLE}_FILE")):
            event_log.caution(f"{name} is not used: the proxy passes on the password of each client")
        loop.add_signal_handler(signal.SIGHUP, proxy.reload)
        async with proxy, contextlib.AsyncExitStack() as stack:
            if config.http_listen is not None:
                from balsadb.proxy.http import serving  # aiohttp takes a while to import

                await stack.enter_async_context(serving(proxy, config.http_listen))
            event_log.say("ready", listen=config.listen, servers=format_addresses(config.servers))
            systemd.notify("READY=1")
            stack.callback(systemd.notify, "STOPPING=1")
            await loop.create_future()
    event_log.say("stopped", status=0)


def run(config: ProxyConfig) -> None:
    """Run a proxy until SIGTERM or SIGINT. Raises UsageError."""
    open_files.raise_limit(config.max_clients + SPARE_FILES)
    asyncio.run(_serve(config), loop_factory=uvloop.new_event_loop)
