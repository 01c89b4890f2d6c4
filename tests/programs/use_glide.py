"""Valkey GLIDE, which refuses the address of a replica. So it reaches a cluster through the proxy."""

import contextlib

import redis
from glide import Batch, GlideClient, GlideClientConfiguration, NodeAddress, Script

from local_proxy import local_proxy
from programs.place import CLUSTER_URL, DATABASE, HOST, PORT


def followers_first():
    servers = CLUSTER_URL.removeprefix("balsadb://").split(",")
    return sorted(servers, key=lambda one: redis.Redis.from_url(f"redis://{one}").role()[0] == b"master")


async def main():
    with contextlib.ExitStack() as stack:
        port = stack.enter_context(local_proxy(followers_first())).port if CLUSTER_URL else PORT
        settings = GlideClientConfiguration(
            [NodeAddress(HOST, port)], database_id=DATABASE, request_timeout=10_000
        )
        for visit in range(3):
            client = await GlideClient.create(settings)
            assert await client.incr("visits") == 2 * visit + 1
            assert await client.exec(Batch(is_atomic=True).incr("visits").rpush("jobs", ["a"]), True) == [
                2 * visit + 2,
                1,
            ]
            assert await client.blpop(["jobs"], 5) == [b"jobs", b"a"]
            assert await client.invoke_script(Script("return ARGV[1]"), args=["x"]) == b"x"
            await client.close()
