"""The proxy's HTTP port: `/livez`, `/readyz` and `/metrics`. It shows no keys, values or passwords."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator

from aiohttp import web
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from balsadb.errors import ClientError, UsageError
from balsadb.proxy.probe import probe
from balsadb.proxy.server import Proxy
from balsadb.util.address import parse_address


class ProxyCollector(Collector):
    """Builds a proxy's metrics on each scrape."""

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics as of now."""
        proxy, upstreams = self._proxy, self._proxy.upstreams
        connected = [one for one in upstreams.all if one.core.status.server is not None]
        dedicated = sum(upstream.client is not None for upstream in connected)
        for name, text, value in (
            ("clients", "Connected clients.", len(proxy.connections)),
            ("dedicated_connections", "Connections to the cluster that serve one client.", dedicated),
            ("shared_connections", "Connections that clients share.", len(connected) - dedicated),
            ("members", "Members that the cluster last reported.", len(upstreams.cluster.root.members)),
            (
                "buffered_bytes",
                "Memory of client buffers.",
                sum(one.memory_bytes for one in proxy.connections),
            ),
        ):
            yield GaugeMetricFamily(f"balsadb_proxy_{name}", text, value)
        for name, text, value in (
            ("commands", "Commands received.", proxy.clients.commands),
            ("retries", "Commands sent again.", upstreams.retries),
            ("moves", "Times that a connection left its node.", upstreams.moves),
            ("failures", "Commands that got no reply from the cluster.", proxy.clients.failures),
            ("refused_resends", "Writes that the resend guard has refused.", proxy.clients.refused_resends),
            ("dropped_clients", "Clients refused or closed because of a limit.", proxy.dropped),
        ):
            yield CounterMetricFamily(f"balsadb_proxy_{name}", text, value)


@contextlib.asynccontextmanager
async def serving(proxy: Proxy, listen: str) -> AsyncIterator[None]:
    """Serve HTTP at `listen` meanwhile. Raises UsageError if the port can't be opened."""
    registry = CollectorRegistry()
    registry.register(ProxyCollector(proxy))

    async def live(_: web.Request) -> web.Response:
        return web.Response(text="ok\n")

    async def ready(_: web.Request) -> web.Response:
        try:
            unserved = await probe(proxy.upstreams, proxy.config.servers)
        except ClientError as error:
            return web.Response(status=503, text=f"{error}\n")
        if unserved:  # taking the proxy out of service would stop the other shards' clients too
            return web.Response(text=f"ok, but no answer for the databases {','.join(map(str, unserved))}\n")
        return web.Response(text="ok\n")

    async def metrics(_: web.Request) -> web.Response:
        return web.Response(body=generate_latest(registry), content_type="text/plain", charset="utf-8")

    app = web.Application()
    app.add_routes([web.get("/livez", live), web.get("/readyz", ready), web.get("/metrics", metrics)])
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=1)
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, *parse_address(listen, "--http-listen")).start()
        except OSError as error:
            raise UsageError(f"--http-listen {listen}: {error.strerror}") from None
        yield
    finally:
        await runner.cleanup()
