"""Makes the fixture of a restored cluster, whose files name its ancestors, for `make.py`."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path
from typing import Any

from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from compatibility.recording import MEMBER, Client, as_json, pack, serving, write_expected


def make_ancestors(target: Path, backup: Path) -> None:
    """Make the fixture in a new directory, by restoring a backup."""
    target.mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch) / "data"
        restore(OsFiles(), str(backup), str(data), 1, f"1={MEMBER}", [1])
        write_expected(target, asyncio.run(_fill(data, target)))


async def lineage(do: Client) -> list[str]:
    """Return the id of a cluster once it has one, followed by those of its ancestors."""
    while not (found := as_json(await do("CLERK", "HELLO"))[4])[0]:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    return [found[0], *found[1]]


async def _fill(data: Path, target: Path) -> dict[str, Any]:
    async with serving(data) as node:
        do = Client(node)
        ids = await lineage(do)
        await do.checkpoint()
        await do.answers([("INCR", "since the restore")] * 5)
        expected = {"member": MEMBER, "lineage": ids, "digest": as_json(await do("RAFT", "DIGEST"))}
    pack(target / "node.tar.xz", {"data": data})
    async with serving(data) as node:
        await Client(node).back_up(target / "backup.balsa")
    return expected
