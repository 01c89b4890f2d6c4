"""Writes to the cluster at BALSADB_SERVERS until SIGTERM, then checks that each write took effect once."""

import asyncio
import itertools
import os
import signal
import ssl
from pathlib import Path

from balsadb import Clerk


async def main(password: str) -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    tls = ssl.create_default_context(cafile=os.environ["CA"]) if "CA" in os.environ else None
    async with Clerk(password=password, tls=tls, timeout=120) as clerk:
        first = int(await clerk.get("count") or 0) + 1
        for count in itertools.count(first):
            await clerk.put(f"key:{count}", str(count))
            assert await clerk.increment("count") == count
            if count == first:
                print("writing", flush=True)
            await asyncio.sleep(0.02)
            if stop.is_set():
                break
        for number in range(1, count + 1):
            assert await clerk.get(f"key:{number}") == b"%d" % number
    print(count)


if __name__ == "__main__":
    asyncio.run(main(Path(os.environ["PASSWORD_FILE"]).read_text().strip()))
