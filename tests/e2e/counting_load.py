"""Appends consecutive numbers to a list, beside larger writes, and prints each acknowledgement."""

from __future__ import annotations

import asyncio
import itertools
import os
import sys
import time
from pathlib import Path

from balsadb import Clerk

PAUSE_SECONDS = 0.02
BULK_BYTES = 8_000


async def count(clerk, key):
    for number in itertools.count():
        await clerk.execute("RPUSH", key, number)
        print(number, time.time(), flush=True)
        await asyncio.sleep(PAUSE_SECONDS)


async def write_bulk(clerk):
    for number in itertools.count():
        await clerk.execute("SET", f"bulk:{number % 100}", os.urandom(BULK_BYTES))
        await asyncio.sleep(PAUSE_SECONDS)


async def main(servers, password, key):
    async with Clerk(servers, password=password, timeout=120) as clerk:
        await asyncio.gather(count(clerk, key), write_bulk(clerk))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], Path(sys.argv[2]).read_text().strip(), sys.argv[3]))
