"""What the makers of fixtures and their tests share."""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import tarfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from balsadb.cli.backup.taking import backup
from balsadb.client.tools.ask import ask
from balsadb.client.tools.contact import Contact
from balsadb.server.node import Node
from balsadb.util.address import parse_address
from balsadb.version import __version__
from kit.waiting import until
from server.lone_node import lone_node

Words = tuple[str | int, ...]

MEMBER = "db1.test:8001"
"""The only member, by a name that is never looked up: so the directory can be served at any port."""
LOG_BYTES = 4 * 1024 * 1024
"""The least log, so that its segments are small."""
FAR_MS = 4_102_444_800_000
"""A deadline in the year 2100."""
TTL_MS = 24 * 60 * 60 * 1000
NOT_DATA = {"LOCK", "LOG", "META.tmp", "spare.tmp", "END.tmp"}
"""Made anew by every start: locks, RocksDB's own notes, files in the making."""


def serving(data: Path, member: str = MEMBER) -> contextlib.AbstractAsyncContextManager[Node]:
    """Run a cluster of one on a data directory."""
    return lone_node(data, cluster={1: member}, snapshot_log_bytes=LOG_BYTES)


class Client:
    """Asks a node inside this event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._address = parse_address(node.config.listen)

    async def __call__(self, *words: str | bytes | int) -> Any:
        return await asyncio.to_thread(ask, self._address, words, 10.0)

    async def answers(self, commands: Iterable[Words]) -> list[list[Any]]:
        """Run commands, and return each with its reply."""
        return [[list(command), as_json(await self(*command))] for command in commands]

    async def checkpoint(self) -> None:
        """Wait until the state on disk has all that is applied."""
        applied = self._node.replica.machine.applied_index
        await self("RAFT", "SNAPSHOT")
        await until(lambda: self._node.status().snapshot_index >= applied)

    async def back_up(self, file: Path) -> None:
        """Write a backup. That makes a checkpoint, so pack the data directory first."""
        await asyncio.to_thread(back_up, file, self._node.config.http_listen, Contact())


def back_up(file: Path, http_addresses: str, contact: Contact) -> None:
    """Write a backup that everyone can read."""
    with contextlib.redirect_stdout(io.StringIO()):
        backup(str(file), http_addresses, contact, 30, False)
    file.chmod(0o644)


def as_json(reply: Any) -> Any:
    """Return a reply with text where it has bytes."""
    if isinstance(reply, bytes):
        return reply.decode()
    if isinstance(reply, list | tuple | set | frozenset):
        items = [as_json(item) for item in reply]
        return sorted(items) if isinstance(reply, set | frozenset) else items
    return (
        {as_json(key): as_json(value) for key, value in reply.items()} if isinstance(reply, dict) else reply
    )


def pack(file: Path, directories: dict[str, Path]) -> None:
    """Archive data directories under the given names; the zeros of a log weigh nothing then."""

    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        name = Path(entry.name).name
        if name in NOT_DATA or name.startswith("LOG.old"):
            return None
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        return entry

    with tarfile.open(file, "w:xz", preset=9) as archive:
        for name, directory in directories.items():
            archive.add(directory, name, filter=plain)


def write_expected(fixture: Path, expected: dict[str, Any]) -> None:
    """Record what a reader must find, with a line for each row of a table."""
    parts = []
    for name, value in {"version": __version__, **expected}.items():
        if isinstance(value, list) and isinstance(value[0], list):
            rows = ",\n".join(f"    {json.dumps(row)}" for row in value)
            parts.append(f'  "{name}": [\n{rows}\n  ]')
        else:
            parts.append(f'  "{name}": {json.dumps(value)}')
    (fixture / "expected.json").write_text("{\n" + ",\n".join(parts) + "\n}\n")


def expected_of(fixture: Path) -> dict[str, Any]:
    """Return what a reader must find."""
    return json.loads((fixture / "expected.json").read_text())
