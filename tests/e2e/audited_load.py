"""A program that writes keys and takes locks in databases 0 and 1, and remembers what was acknowledged.

    python audited_load.py SERVERS PASSWORD-FILE

For each line on its standard input it reads all keys back, and prints a line of JSON. It keeps its clients
from start to end, as an application would.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from balsadb import Clerk
from balsadb.errors import ClientError
from balsadb.protocol.hash_slots import SLOTS, key_slot

PAUSE_SECONDS = 0.2
TAGS = 8
"""How many slots one writer uses."""


def tags_in(quarter: int) -> Iterator[str]:
    return (f"{{{n}}}" for n in itertools.count() if key_slot(b"%d" % n) * 4 // SLOTS == quarter)


class Writer:
    """Uses one quarter of a database's slots, so that it depends on one of four shards."""

    def __init__(self, clerk: Clerk, database: int, quarter: int) -> None:
        self._clerk = clerk
        self._database = database
        self._tags = list(itertools.islice(tags_in(quarter), TAGS))
        self._written: dict[str, float] = {}
        """When each key was acknowledged."""
        self._tokens: list[int] = []
        self._errors: list[str] = []
        self._has_served = asyncio.Event()

    async def run(self) -> None:
        for number in itertools.count():
            key = f"{self._tags[number % TAGS]}:{number}"
            try:
                await self._clerk.execute("INCR", key)
                self._written[key] = time.monotonic()
                if number % 3 == 0:
                    # A new name each time: a lock that a backup has caught would be held until it expires.
                    async with self._clerk.lock(f"{self._tags[0]}:{number}", ttl=60) as lock:
                        self._tokens.append(lock.token)
                    self._has_served.set()
            except ClientError as error:
                self._errors.append(repr(error))
            await asyncio.sleep(PAUSE_SECONDS)

    async def audit(self) -> dict:
        """Wait for one more write and lock. Then report all tokens, and the faults since the last audit."""
        self._has_served.clear()
        try:
            await asyncio.wait_for(self._has_served.wait(), 60)
        except TimeoutError:
            sys.exit(f"not served: {self._errors[-3:]}")
        values = {}
        for tag in self._tags:
            if keys := [key for key in self._written if key.startswith(tag)]:
                values |= zip(keys, await self._clerk.execute("MGET", *keys), strict=True)
        errors = self._errors
        self._errors = []
        return {
            "database": self._database,
            "slot": key_slot(self._tags[0].encode()),
            "keys": len(values),
            "lost": [self._written.pop(key) for key, value in values.items() if value is None],
            "doubled": [key for key, value in values.items() if value not in (None, b"1")],
            "tokens": self._tokens,
            "errors": errors,
        }


async def main(servers: str, password_file: str) -> None:
    password = (await asyncio.to_thread(Path(password_file).read_text)).strip()
    async with (
        Clerk(servers, password=password, timeout=20) as plain,
        Clerk(servers, password=password, timeout=20, db=1) as spread,
        asyncio.TaskGroup() as group,
    ):
        writers = [Writer(plain, 0, 0), *[Writer(spread, 1, quarter) for quarter in range(4)]]
        tasks = [group.create_task(writer.run()) for writer in writers]
        while await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps(await asyncio.gather(*[writer.audit() for writer in writers])), flush=True)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
