"""Servers that want a password and speak TLS."""

from __future__ import annotations

import asyncio

import pytest
import redis

from balsadb.redis import Redis
from balsadb.redis.asyncio import Redis as Twin
from certificates import certificates, client_tls, server_settings
from server.lone_node import lone_node

__all__ = ["certificates"]

pytestmark = [pytest.mark.slow, pytest.mark.extra]


def test_a_url_has_all_that_is_needed(tmp_path, certificates):
    tls = client_tls(certificates)
    (tmp_path / "password").write_text("s3cret")
    (tmp_path / "password").chmod(0o600)
    files = f"ssl_ca_certs={tls.ca}&ssl_certfile={tls.cert}&ssl_keyfile={tls.key}"

    def use(address):
        with Redis.from_url(f"balsadbs://:s3cret@{address}?{files}") as r:
            assert (r.set("k", "v"), r.get("k")) == (True, b"v")
        with (
            pytest.raises(redis.AuthenticationError),
            Redis.from_url(f"balsadbs://:other@{address}?{files}") as r,
        ):
            r.get("k")
        with (
            pytest.raises(redis.ConnectionError),
            Redis.from_url(f"balsadbs://:s3cret@{address}?socket_timeout=1") as r,
        ):
            r.get("k")

    async def main():
        settings = {**server_settings(certificates), "password_file": str(tmp_path / "password")}
        async with lone_node(tmp_path / "data", **settings) as node:
            await asyncio.to_thread(use, node.config.listen)
            async with Twin.from_url(f"balsadbs://:s3cret@{node.config.listen}?{files}") as r:
                assert await r.get("k") == b"v"

    asyncio.run(main())
