"""Makes the fixture of keys to which COPY has given the same id. Only 0.6.0 and earlier can write it."""

from __future__ import annotations

import asyncio
import sys
import tempfile
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).parents[1]))

from compatibility.recording import Client, as_json, pack, serving

FIXTURE: Final = Path(__file__).parent / "copies_of_0_6_0.tar.xz"
KINDS: Final = ("list", "set", "hash", "zset")


def names(prefix: str) -> list[str]:
    """Return enough elements for several pages."""
    return [f"{prefix}-{number:03}" for number in range(300)]


async def add(do: Client, kind: str, key: str, elements: list[str]) -> None:
    """Add elements to a collection."""
    command = {"list": "RPUSH", "set": "SADD", "hash": "HSET", "zset": "ZADD"}[kind]
    items = {"hash": [(one, 1) for one in elements], "zset": [(1, one) for one in elements]}
    await do(command, key, *([word for item in items[kind] for word in item] if kind in items else elements))


async def read(do: Client, kind: str, key: str) -> list[str]:
    """Return the sorted elements of a collection."""
    reads = {"list": ("LRANGE", 0, -1), "set": ("SMEMBERS",), "hash": ("HKEYS",), "zset": ("ZRANGE", 0, -1)}
    command, *rest = reads[kind]
    return sorted(as_json(await do(command, key, *rest)))


async def _copy(do: Client, kind: str, key: str) -> None:
    await add(do, kind, key, [*names("old"), "base"])
    if kind == "list":
        await do("LPOP", key, 300)
    else:
        await do({"set": "SREM", "hash": "HDEL", "zset": "ZREM"}[kind], key, *names("old"))
    await do("COPY", key, f"{key}:copy")


async def _fill(data: Path) -> None:
    async with serving(data) as node:
        do = Client(node)
        for kind in KINDS:
            for state in ("small", "grown", "collided"):
                await _copy(do, kind, f"{state}:{kind}")
            await add(do, kind, f"grown:{kind}", names("source"))
            await add(do, kind, f"collided:{kind}", names("source"))
            if kind == "hash":
                await do.checkpoint()  # what follows is only in the log
            await add(do, kind, f"collided:{kind}:copy", names("copy"))
    pack(FIXTURE, {"data": data})


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        asyncio.run(_fill(Path(scratch) / "data"))
