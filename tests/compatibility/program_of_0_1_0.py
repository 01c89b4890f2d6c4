"""A program with everything that the README and the pages of 0.1.0 name of Python's API. Never change it.

Its argument is a server that speaks TLS; the certificates lie in the current directory.
"""

import asyncio
import os
import sys

import balsadb
from balsadb import BlockingClerk, Clerk, CommandError, Tls
from balsadb.testing import LocalCluster

EXPORTED = (
    "AuthenticationError BalsaError BlockingClerk Clerk ClientError CommandError NoServer Node NotApplied "
    "OutcomeUnknown ReplyLost ServeConfig SessionExpired Tls __version__"
)


def greet(servers):
    with BlockingClerk(servers) as clerk:
        clerk.put("greeting", "hello")
        clerk.append("greeting", " world")
        assert clerk.get("greeting") == b"hello world"


async def use_all_methods(servers):
    async with Clerk(servers) as clerk:
        await clerk.put("greeting", "hello")
        await clerk.append("greeting", " world")
        assert await clerk.get("greeting") == b"hello world"
        assert await clerk.increment("n", by=1) == 1
        assert await clerk.execute("INCRBY", "n", 5) == 6
        assert await clerk.compare_and_set("lock", None, "mine")
        assert not await clerk.compare_and_set("lock", "yours", "theirs")
        await clerk.mput({"a": "0", "b": "2"})
        assert await clerk.pipeline().put("a", 1).get("b").run() == [None, b"2"]
        assert await clerk.transaction().increment("a").get("a").run() == [2, b"2"]
        assert await clerk.mget("a", "missing") == [b"2", None]
        assert [key async for key in clerk.scan("gr*")] == [b"greeting"]
        assert await clerk.delete("a") == 1
        assert await clerk.exists("a", "b") == 1
        try:
            await clerk.increment("greeting")
        except CommandError as error:
            assert error.code == "ERR"  # noqa: PT017
        else:
            raise AssertionError("a word was counted up")


for name in EXPORTED.split():
    getattr(balsadb, name)

with LocalCluster(nodes=3) as cluster:
    greet(",".join(cluster.servers))
    cluster.kill(cluster.wait_leader())
    asyncio.run(use_all_methods(",".join(cluster.servers)))
    os.environ["BALSADB_SERVERS"] = ",".join(cluster.servers)
    with BlockingClerk() as clerk:
        print(clerk.get("greeting"))

with BlockingClerk(sys.argv[1], tls=Tls("ca.pem", "client.pem", "client.key")) as clerk:
    clerk.put("greeting", "hello")
