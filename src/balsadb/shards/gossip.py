"""How shards learn of each other, and get home's users and functions (rule D6).

Home's leader asks every other shard for its map, and every other leader asks home. Whichever side lacks
something merges the other's map in its log. While nothing changes, nothing is logged.
"""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from balsadb.kv.apply.splitting import encode_catalog
from balsadb.kv.protocol.features import features_at
from balsadb.kv.protocol.shard_map import HOME_KEY, Shard, ShardMap, decode_map, encode_map
from balsadb.protocol.reply import Reply
from balsadb.replica.replica import Replica
from balsadb.shards.reports import ASK_FOR_REPORT, read_report
from balsadb.shards.surroundings import Proposer, Surroundings

QUIET_MS: Final = 2_000
URGENT_MS: Final = 50
"""The pause between two exchanges with a shard: usually, and while it lacks a change of the catalog."""
URGENT_TRIES: Final = 20
"""After this many exchanges in vain, a shard is taken to be down, and is asked at the usual pace."""
ASK_SECONDS: Final = 0.5
MERGE_SECONDS: Final = 2.0


class _Link:
    """The exchanges with one shard. They are independent, so that a dead shard delays no other."""

    def __init__(self, proposer: Proposer) -> None:
        self.proposer = proposer
        self.is_busy = False
        self.asked_ms = -QUIET_MS
        self.asked = 0
        self.news: object = None
        """What this shard last had to tell."""
        self.tries = 0
        """The number of exchanges since then."""


class Gossip:
    """A leader's exchanges with other shards."""

    def __init__(self, replica: Replica, surroundings: Surroundings) -> None:
        self._replica = replica
        self._surroundings = surroundings
        self._links: dict[str, _Link] = {}

    def lead(self, shards: ShardMap, now_ms: int) -> None:
        """Begin the exchanges that are due."""
        for other in shards.shards:
            if other.key != shards.own and HOME_KEY in (other.key, shards.own) and other.servers:
                self._exchange(shards, other, now_ms)

    def _exchange(self, shards: ShardMap, other: Shard, now_ms: int) -> None:
        link = self._links.get(other.key)
        if link is None:
            link = self._links[other.key] = _Link(Proposer(self._replica, self._surroundings))
        news = shards.itself, _hints(shards)
        if news != link.news:
            link.news, link.tries = news, 0
        is_behind = shards.own == HOME_KEY and other.catalog < shards.itself.catalog
        is_urgent = link.tries < (URGENT_TRIES if is_behind else 1)
        if not link.is_busy and now_ms >= link.asked_ms + (URGENT_MS if is_urgent else QUIET_MS):
            link.is_busy, link.asked_ms = True, now_ms
            link.asked, link.tries = link.asked + 1, link.tries + 1
            address = other.servers[link.asked % len(other.servers)]
            self._surroundings.ask(address, ASK_FOR_REPORT, ASK_SECONDS, partial(self._told, link, address))

    def _told(self, link: _Link, address: str, reply: Reply) -> None:
        report, replica = read_report(reply), self._replica
        ours = replica.view.shards.map
        link.is_busy = False
        if report is None or report.map.own == ours.own:
            return
        theirs = report.map
        # A home that was recovered from a log older than its first newcomer has no map.
        if ours.family not in ([theirs.family] if theirs.shards else report.former):
            return
        if ours.is_outdated_by(theirs) or theirs.is_outdated_by(ours):
            return
        # Between entries, the map and the catalog are of one moment.
        if replica.is_busy or replica.is_broken:
            return
        lacks_catalog = ours.own == HOME_KEY and theirs.itself.catalog < ours.itself.catalog
        if lacks_catalog and not features_at(report.level).database_rules:
            # That shard would let a confined user into all its databases.
            lacks_catalog = all(user.databases is None for user in replica.machine.state.users)
        if lacks_catalog or not theirs.shards or _adds(ours, theirs):
            link.is_busy = True
            catalog = [encode_catalog(replica.machine.state)] if lacks_catalog else []
            words = [b"RAFT", b"SHARD", b"MERGE", encode_map(ours), *catalog]
            self._surroundings.ask(address, words, MERGE_SECONDS, partial(self._merged, link))
        self._learn(link, theirs)

    def _merged(self, link: _Link, reply: Reply) -> None:
        link.is_busy = False
        try:
            theirs = decode_map(reply if isinstance(reply, bytes) else b"")
        except msgspec.MsgspecError:
            return
        self._learn(link, theirs)

    def _learn(self, link: _Link, theirs: ShardMap) -> None:
        ours = self._replica.view.shards.map
        if theirs.family == ours.family and _adds(theirs, ours):
            link.proposer.propose(b"MERGE", encode_map(theirs))


def _adds(source: ShardMap, target: ShardMap) -> bool:
    """Tell whether one map has news for another. Only home needs the catalog versions of others."""
    merged = target.merged(source)
    if target.own == HOME_KEY:
        return merged != target
    return _hints(merged) != _hints(target)


def _hints(shards: ShardMap) -> list[object]:
    """Return what every shard should know of a map. Abandoning a shard raises its `servers_version`."""
    return [(one.key, one.servers, one.servers_version, one.divides) for one in shards.shards]
