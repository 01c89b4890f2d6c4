"""Decides from the answers at home's addresses whether another cluster has replaced home.

* If nobody answers, or a recovered home does, the shard serves.
* If a cluster that was restored from this one, or from one of its ancestors, answers at more addresses than
  home, the shard stops. But if that cluster was seen beside a majority of home, as a staging copy would be,
  the shard serves until the copy has most addresses.
* If an unrelated cluster answers, the shard serves, unless home has several addresses and that cluster has
  them all.
* If the old home answers at most addresses again, the shard serves again, with all its data.
"""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.protocol.shard_map import HOME_KEY
from balsadb.shards.reports import Report


def is_home(report: Report | None, family: str) -> bool:
    """Tell whether a node belongs to the home of a family, which may have been recovered."""
    return report is not None and report.is_of(family) and report.map.own == HOME_KEY


class Succession:
    """What one node of a shard knows about its home."""

    def __init__(self, is_replaced: bool) -> None:
        self.is_replaced = is_replaced
        self.is_home_present = False
        """True if home has answered at most of its addresses at the latest look."""
        self._home_ancestors: tuple[str, ...] = ()
        """A shard that was split off below feature level 6 has not inherited them."""
        self._copies: set[str] = set()
        """The clusters that have answered beside a majority of home, and so have not replaced it."""

    def judge(self, own: Report, answers: Sequence[Report | None], siblings: Sequence[Report] = ()) -> None:
        """Take the answer at each of home's addresses, None for silence, and those of this shard's nodes."""
        family = own.map.family
        homes = [one for one in answers if one is not None and is_home(one, family)]
        others = [one for one in answers if one is not None and not one.is_of(family)]
        self.is_home_present = 2 * len(homes) > len(answers)
        if self.is_home_present:
            self.is_replaced = False
            self._home_ancestors = homes[0].ancestors
            self._copies = {one.cluster_id for one in others if one.cluster_id}
            return
        relatives = [one for one in others if self._is_related(own, one)]
        if 2 * len(relatives) <= len(answers):
            relatives = [one for one in relatives if one.cluster_id not in self._copies]
        is_told = any(one.is_home_replaced and one.cluster_id == own.cluster_id for one in siblings)
        if len(relatives) > len(homes) or _has_all(others, len(answers)) or (is_told and not homes):
            self.is_replaced = True

    def _is_related(self, own: Report, other: Report) -> bool:
        if not other.cluster_id:  # it may be a node of home that has not replayed its log yet
            return own.map.family in other.ancestors
        ours = {own.map.family, *own.ancestors, *self._home_ancestors}
        return not ours.isdisjoint([other.cluster_id, *other.ancestors])


def _has_all(others: Sequence[Report], addresses: int) -> bool:
    """Tell whether one cluster answers at all of several addresses. A single one may be reused by chance."""
    ids = {one.cluster_id for one in others}
    return len(others) == addresses > 1 and len(ids) == 1 and "" not in ids
