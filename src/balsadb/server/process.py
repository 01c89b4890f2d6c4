"""The server process: sets up the event loop, signal handlers and open file limit, and runs a node."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import Any

from balsadb.daemon import systemd
from balsadb.daemon.event_log import event_log, forward_logging
from balsadb.errors import UsageError
from balsadb.kv.state.change_feed import ChangeFeed
from balsadb.server.bootstrap import Bootstrap
from balsadb.server.config import AUTO, ServeConfig
from balsadb.server.node import Node
from balsadb.server.peers import names
from balsadb.server.peers.joining import RemovedError
from balsadb.server.runtime.memory import owns_process
from balsadb.server.runtime.watchdog import Watchdog


async def _serve(config: ServeConfig, watchdog: Watchdog) -> None:
    stop = asyncio.Event()
    told: list[str] = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(_tell_unexpected)
    forward_logging()

    starting = asyncio.current_task()

    def ask_to_stop(number: signal.Signals) -> None:
        nonlocal starting
        told.append(number.name)
        stop.set()
        # Cancel the startup, which may be waiting for DNS or for a cluster that is down.
        if starting is not None:
            starting.cancel()
            starting = None

    def on_signal(number: int, frame: object) -> None:
        # This handler is installed with `signal.signal`, not `loop.add_signal_handler`, so that it runs even
        # if the event loop hangs.
        watchdog.stopping()
        if not loop.is_closed():
            loop.call_soon_threadsafe(ask_to_stop, signal.Signals(number))

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, on_signal)

    async def run_node(config: ServeConfig, bootstrap: Bootstrap | None) -> str | None:
        """Run a node until it is told to stop, or return why its cluster rejects its data directory."""
        nonlocal starting
        history: ChangeFeed | None = None
        while not stop.is_set():
            node = Node(config)
            loop.add_signal_handler(signal.SIGHUP, node.reload)
            async with node, contextlib.AsyncExitStack() as stack:
                starting = None
                if history is not None:
                    node.replica.machine.state.history.inherit(history, node.replica.snapshot_index)
                stack.callback(asyncio.create_task(systemd.report(node.unready), name="systemd").cancel)
                watchdog.watch(node.replica)
                if reason := await _run_until(stop, node, bootstrap):
                    return reason
                if stop.is_set():
                    event_log.say("stopping", signal=told[0])
                    systemd.notify("STOPPING=1\nSTATUS=stopping")
                history = node.replica.machine.state.history
            watchdog.finish()
        return None

    try:
        await _await_names(config)
        if config.name is None and config.shard is None:
            await run_node(config, None)
        else:
            bootstrap = Bootstrap(config)
            while not stop.is_set():
                starting = asyncio.current_task()
                try:
                    reason = await run_node(await bootstrap.identify(), bootstrap)
                except RemovedError as error:
                    reason = str(error).partition(",")[0]
                watchdog.finish()
                if reason is not None:
                    bootstrap.set_aside(reason)
    except asyncio.CancelledError:
        if not told:
            raise
    finally:
        watchdog.finish()
    event_log.say("stopped", status=0)


async def _await_names(config: ServeConfig) -> None:
    for flag in ("--listen", "--peer-listen", "--http-listen"):
        if (address := getattr(config, flag[2:].replace("-", "_"))) not in (None, AUTO):
            await names.wait_for(flag, address)


async def _run_until(stop: asyncio.Event, node: Node, bootstrap: Bootstrap | None) -> str | None:
    """Wait until `stop` is set or the node must restart in a new shard, or return why it is rejected."""
    ends = [asyncio.create_task(event.wait()) for event in (stop, node.shards.is_adopted)]
    watching = [] if bootstrap is None else [asyncio.create_task(bootstrap.watch(node))]
    try:
        await asyncio.wait([*ends, *watching], return_when=asyncio.FIRST_COMPLETED)
        if watching and watching[0].done() and (reason := watching[0].result()):
            return reason
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        return None
    finally:
        for task in (*ends, *watching):
            task.cancel()


def _tell_unexpected(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log an exception that reached the event loop's exception handler."""
    event_log.unexpected(str(context.get("message")), context.get("exception"))


def run(config: ServeConfig) -> None:
    """Run a server until SIGTERM or SIGINT. Raises what `Node.__aenter__` raises."""
    if not __debug__:
        raise UsageError("BalsaDB does not run under python -O: its assertions are part of its safety")
    if os.name == "nt":
        raise UsageError("BalsaDB servers run on Linux and macOS; Windows has no way to sync a file range")
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # or a vector search would take the event loop's core
    if config.http_listen is not None:
        import aiohttp.web  # noqa: F401  # takes 0.3 s, which a running node would spend without heartbeats
    import uvloop  # which Windows lacks

    owns_process.set()
    asyncio.run(_serve(config, Watchdog(config.watchdog_ms / 1000)), loop_factory=uvloop.new_event_loop)
