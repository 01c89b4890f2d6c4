"""Fetches the snapshots for `balsadb backup` and `balsadb export` from the servers' HTTP ports."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Final

from balsadb.cli.answers import Answer
from balsadb.cli.shard.family import ask_all
from balsadb.cli.survey import answers_of
from balsadb.client.config.servers import describe_failure
from balsadb.client.config.tls import client_context
from balsadb.client.core.call import Address
from balsadb.client.tools.contact import Contact
from balsadb.errors import (
    AuthenticationError,
    ClientError,
    CommandError,
    DataError,
    NoServer,
    ProtocolError,
    UsageError,
)
from balsadb.kv.protocol.shard_map import Shard
from balsadb.storage.backup.coverage import check_names
from balsadb.storage.backup.fetching import NO_HTTP_PORT, Fetcher, NoState, Server, http_ports
from balsadb.storage.backup.file import State
from balsadb.storage.backup.gathering import PATIENCE_SECONDS, gather
from balsadb.storage.backup.parts import is_part, map_of
from balsadb.storage.state.rocksdb import StateStore
from balsadb.util.address import is_loopback, parse_addresses

DEFAULT_FROM: Final = "127.0.0.1:9001-9003"
"""The HTTP ports of `balsadb demo`."""
ASK_SECONDS: Final = 5.0
"""How long a server may take to say where its HTTP port is."""
_NAME_THEM: Final = "if there is one, name it: --from HOST:9001"


class Sources:
    """The servers of one backup."""

    def __init__(self, given: str | None, contact: Contact, seconds: float, without: Collection[str]) -> None:
        """`given` are the HTTP ports of `--from`, and `without` the shards to leave out."""
        self._given = [] if given is None else parse_addresses(given, "--from")
        self._contact, self._without = contact, without
        self._ask_seconds, self._patience = min(seconds, ASK_SECONDS), min(seconds, PATIENCE_SECONDS)
        login = None
        if (who := contact.credentials) is not None:
            password = who.password if isinstance(who.password, bytes) else who.password.encode()
            login = os.fsencode(who.username or ""), password
        self._fetcher = Fetcher(login, client_context(), seconds, describe_failure)
        self.used: list[str] = []
        """The HTTP ports that have sent a snapshot."""

    @contextmanager
    def state(self, work: str) -> Iterator[State]:
        """Yield the state of all shards, whose snapshots are received into the empty directory `work`."""
        files = self._fetch_first(work)
        try:
            with closing(StateStore(files, read_only=True)) as first:
                if is_part(first):
                    with gather(first, self._fetch_shard, work, self._patience, self._without) as state:
                        yield state
                else:
                    check_names(self._without, map_of(first))
                    yield first
        except DataError as error:
            problem = f"the state that {' or '.join(self.used)} gave is not sound ({error.problem})"
            raise ProtocolError(f"{problem}; name another node: --from HOST:9001") from error

    def _fetch_first(self, work: str) -> str:
        """Receive the snapshot of any server into `work`, and return its directory."""
        addresses = self._given or find_http_ports(self._contact, self._ask_seconds)
        try:
            return self._fetch(addresses, work, "")
        except NoState as error:
            if error.answered:
                raise ProtocolError(f"no server gave a backup ({error})") from None
            hint = "; start one: balsadb serve" if is_loopback(addresses) else ""
            raise NoServer(f"no server answers on its HTTP port ({error}){hint}") from None

    def _fetch_shard(self, shard: Shard, work: str) -> str:
        """Like `_fetch_first`, for one shard. Raises NoState."""
        reasons = []
        try:
            return self._fetch(self._given, work, shard.key)
        except NoState as error:
            reasons.append(str(error))
        try:
            addresses = [one for one in self._ports_of(shard) if one not in self._given]
            return self._fetch(addresses, work, shard.key)
        except NoState as error:
            raise NoState("; ".join(filter(None, [str(error), *reasons])), error.answered) from None

    def _ports_of(self, shard: Shard) -> list[Address]:
        if not shard.servers:
            raise NoState("its addresses are not known yet", answered=False)
        try:
            return find_http_ports(replace(self._contact, servers=",".join(shard.servers)), self._ask_seconds)
        except AuthenticationError:
            raise
        except (ClientError, ProtocolError) as error:
            raise NoState(str(error).removesuffix("; start one: balsadb serve"), answered=False) from None

    def _fetch(self, addresses: list[Address], work: str, shard: str) -> str:
        source, path = self._fetcher.fetch(addresses, work, shard)
        self.used.append(source)
        return path


def find_http_ports(contact: Contact, seconds: float) -> list[Address]:
    """Ask the servers for their HTTP addresses. Followers come first, to keep the load off the leader."""
    try:
        answers = answers_of(contact, seconds)
    except AuthenticationError:
        raise
    except CommandError as error:
        raise CommandError(
            f"{error}; to do without that command, name an HTTP port: --from HOST:9001"
        ) from None
    _check_one_cluster(answers, contact, seconds)
    found = http_ports(
        Server(one.address, one.facts["role"], one.facts.get("http_address") or "")
        for one in answers
        if one.facts
    )
    if found:
        return found
    if contact.is_default:
        return parse_addresses(DEFAULT_FROM)
    raise NoServer(f"{NO_HTTP_PORT}; start one with --http-listen HOST:9001, or {_NAME_THEM}")


def _check_one_cluster(answers: list[Answer], contact: Contact, seconds: float) -> None:
    """Raise UsageError if the servers report different cluster ids, except as shards of one cluster.

    A node that lost its data may be running as a new, empty cluster, and must not be backed up.
    """
    ids = {one.address: id for one in answers if one.facts and (id := one.facts.get("cluster_id"))}
    clusters = {id: address for address, id in ids.items()}
    if len(clusters) > 1 and not _are_shards(ids, contact, seconds):
        named = [f"{address} to {id[:8]}" for id, address in clusters.items()]
        raise UsageError(
            f"the servers belong to different clusters ({', '.join(named)}); "
            "name an HTTP port of the right one: --from HOST:9001"
        )


def _are_shards(ids: dict[str, str], contact: Contact, seconds: float) -> bool:
    """Tell whether each cluster id is that of another shard of one family. `ids` is by server."""
    families, shards, explained = set(), set(), set()
    # Unlike RAFT SHARDS, this needs no permission.
    for server, reply in ask_all(contact, ids, ["CLERK", "HELLO"], seconds).items():
        match reply:
            case [_, _, _, [bytes(family), bytes(shard), _], *_]:
                families.add(family)
                shards.add(shard)
                explained.add(ids[server])
    return len(families) == 1 and len(shards) >= len(explained) == len(set(ids.values()))
