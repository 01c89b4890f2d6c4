"""The backup subprocess of a cluster with shards: `storage.backup.saved`, with the other shards' states.

It fetches them from their HTTP ports, with the node's own password and certificate.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

import msgspec

from balsadb.errors import BalsaError
from balsadb.kv.protocol.shard_map import Shard
from balsadb.server.backup.taking import CHECKPOINT_SECONDS_MAX, NodeLogin
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.tls.certificates import Certificates
from balsadb.storage.backup import saved
from balsadb.storage.backup.bucket import is_in_bucket
from balsadb.storage.backup.fetching import NO_HTTP_PORT, Fetcher, NoState, Server, http_ports
from balsadb.storage.backup.file import State
from balsadb.storage.backup.gathering import gather
from balsadb.storage.backup.places import Reserve, Throttle
from balsadb.storage.io.workspace import workspace
from balsadb.storage.state.rocksdb import StateStore

ASK_SECONDS: Final = 2.0
SILENCE_SECONDS: Final = 1.5 * CHECKPOINT_SECONDS_MAX


@contextmanager
def with_other_shards(
    login: NodeLogin, where: str, store: StateStore, may_be_partial: bool
) -> Iterator[State]:
    """Yield the state of all shards. The others' are kept in the backup directory, or else beside `store`."""
    certificates = None
    if login.tls is not None:
        certificates = Certificates.of_clients(login.tls, "optional", "localhost", login.is_tls_optional)
    ports = ClientPorts(lambda: [login.password] if login.password else [], certificates)
    beside = os.path.dirname(store.path) if is_in_bucket(where) else where
    reserve, throttle = Reserve(beside, store.path), Throttle()

    def after_chunk() -> None:
        reserve.check()
        throttle.rest()

    fetcher = Fetcher(
        (b"", login.password) if login.password else None,
        None if certificates is None else certificates.calling,
        SILENCE_SECONDS,
        joining.why,
        after_chunk,
    )

    def fetch(shard: Shard, directory: str) -> str:
        return fetcher.fetch(asyncio.run(_find_http_ports(shard, ports)), directory, shard.key)[1]

    with (
        workspace(beside, "backup") as work,
        gather(store, fetch, work, may_be_partial=may_be_partial) as state,
    ):
        yield state


async def _find_http_ports(shard: Shard, ports: ClientPorts) -> list[tuple[str, int]]:
    answers = await asyncio.gather(*[_ask(server, ports) for server in shard.servers])
    servers = [answer for answer in answers if isinstance(answer, Server)]
    if found := http_ports(servers):
        return found
    if servers:
        raise NoState(f"{NO_HTTP_PORT}; start one with --http-listen HOST:PORT", answered=True)
    raise NoState("; ".join(map(str, answers)), answered=False)


async def _ask(server: str, ports: ClientPorts) -> Server | str:
    """Return what a server says of itself, or why it does not."""
    try:
        async with asyncio.timeout(ASK_SECONDS):
            facts = joining.fields(await joining.ask(server, [b"RAFT", b"STATUS"], ports))
    except (OSError, BalsaError) as error:
        return f"{server}: {joining.why(error)}"
    return Server(server, facts.get(b"role", b"").decode(), (facts.get(b"http_address") or b"").decode())


def main(words: Sequence[str]) -> None:
    """Run `save COPY PLACE CLUSTER KEEP NODE [EVERY_MS]`, with a `NodeLogin` on standard input."""
    login = msgspec.json.decode(sys.stdin.buffer.read(), type=NodeLogin)
    saved.main(words, partial(with_other_shards, login, words[2]))


if __name__ == "__main__":
    with saved.as_subprocess():
        main(sys.argv[1:])
