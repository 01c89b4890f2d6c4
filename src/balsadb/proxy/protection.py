"""Keeps a proxy from giving anyone more than the nodes' client ports would."""

from __future__ import annotations

import asyncio
import contextlib

from balsadb.client.config.tls import TlsSetting, client_context
from balsadb.client.core.call import Address
from balsadb.daemon.event_log import event_log
from balsadb.errors import ClientError, CommandError, UsageError
from balsadb.proxy.config import ProxyConfig
from balsadb.proxy.probe import PROBE_SECONDS, probe
from balsadb.proxy.upstreams import Upstreams

_ADVICE = (
    "let the proxy listen on a Unix socket that only your program may use. "
    "If only your program can reach it anyway, as in a pod: --insecure"
)


async def check(config: ProxyConfig, upstreams: Upstreams) -> None:
    """Raise UsageError if the proxy would serve those whom the cluster refuses, or other machines freely."""
    if config.insecure:
        event_log.caution("--insecure: any program that reaches this proxy is accepted as a client")
        return
    if config.presented_tls != config.tls:
        await _check_without_certificate(config)
    if config.needs_password:
        await _check_password(config, upstreams)


async def _check_without_certificate(config: ProxyConfig) -> None:
    """Explain at the start why the nodes will refuse the proxy, if they will."""
    settings = config.tls, config.presented_tls
    known, anonymous = await asyncio.gather(*(_is_answered(config.servers, tls) for tls in settings))
    if known and not anonymous:
        raise UsageError(
            f"the cluster demands a certificate, and --listen {config.listen} would lend the proxy's to "
            f"everyone who connects; {_ADVICE}"
        )
    if not anonymous:
        event_log.caution(
            f"--tls-cert is not presented at this --listen; if the cluster demands it, {_ADVICE}"
        )


async def _is_answered(servers: list[Address], tls: TlsSetting) -> bool:
    async def ping(address: Address) -> bytes:
        with contextlib.suppress(OSError):
            async with asyncio.timeout(PROBE_SECONDS):
                reader, writer = await asyncio.open_connection(*address, ssl=client_context(tls))
                with contextlib.closing(writer):
                    writer.write(b"PING\r\n")
                    return await reader.read(1)
        return b""

    return any(await asyncio.gather(*map(ping, servers)))


async def _check_password(config: ProxyConfig, upstreams: Upstreams) -> None:
    while True:
        try:
            await probe(upstreams, config.servers)
            return
        except ClientError as error:
            if isinstance(error, CommandError) and error.code == "DENIED":
                raise UsageError(
                    f"--listen {config.listen} is open to other machines, and any of them can read and "
                    "change everything, since the cluster asks for no password; give its nodes "
                    "--password-file. If only clients can reach this network: --insecure"
                ) from None
            event_log.say("waiting", "warning", reason=f"can't tell if a password is needed: {error}")
            await asyncio.sleep(PROBE_SECONDS)
