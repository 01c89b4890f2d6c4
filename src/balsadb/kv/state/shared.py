"""What commands use besides the keys."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from balsadb.kv.state.change_feed import ChangeFeed
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS, ClusterSettings
from balsadb.kv.state.digests import Digests
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.memory_budget import MemoryBudget
from balsadb.kv.state.ownership import UNSPLIT, Crossings, Ownership, SlotTraffic
from balsadb.kv.state.parts import Parts
from balsadb.kv.state.scan_cursors import Cursors
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.state.search_cache import SearchCache
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.steps import StepCosts
from balsadb.kv.state.user import UsersView


@dataclass(frozen=True)
class SharedState:
    """The state that all databases share. `kv.apply.stored` says how each part is loaded and saved.

    A command replaces its keyspace's instance to set a field (`Keyspace.change_state`). So what a transaction
    sets takes effect only if it commits, and what a read sets never does.
    """

    users: UsersView
    sessions: Sessions = field(default_factory=Sessions)
    scripts: Scripts = field(default_factory=Scripts)
    libraries: Libraries = field(default_factory=Libraries)
    digests: Digests = field(default_factory=Digests)
    parts: Parts = field(default_factory=Parts)
    """The parts of large requests."""
    settings: ClusterSettings = DEFAULT_SETTINGS
    classes: int = 0
    """Enabled classes of keyspace notifications (`kv.protocol.event_classes`)."""
    events: int = 0
    """The classes of notifications to publish: `classes`, or 0 if neither `K` nor `E` is enabled."""
    ahead_ms: int = 0
    """How far log time is ahead of wall-clock time. Timestamps from and to clients are in wall-clock time,
    and are converted with this (rule S6)."""
    shards: Ownership = UNSPLIT
    crossings: Crossings = field(default_factory=dict)
    """The commands that this node has seen use two databases, which a split would break. Not replicated."""
    slot_traffic: SlotTraffic = field(default_factory=SlotTraffic)
    """Not replicated."""
    history: ChangeFeed = field(default_factory=ChangeFeed)
    """The change feed. Not replicated."""
    cursors: Cursors = field(default_factory=Cursors)
    """The SCAN cursors that this node has issued. Not replicated."""
    step_costs: StepCosts = field(default_factory=StepCosts)
    search_cache: SearchCache = field(default_factory=SearchCache)
    budget: MemoryBudget = field(default_factory=MemoryBudget)
    """Not replicated, so only reads outside the log may consult it."""
    view_number: int = 0
    """For a read view: how many were opened before it."""

    @property
    def is_view(self) -> bool:
        """Tell whether this is the state of a read view, which may be older than what the caches hold."""
        return self.scripts.origin is not None

    def for_view(self) -> SharedState:
        """Return the state for a read view: users, scripts, libraries and settings stay as they are now.

        Sessions, digests, parts and all that is not replicated remain the node's own.
        """
        number = self.search_cache.views_opened
        self.search_cache.views_opened += 1
        return replace(self, users=self.users.copy(), scripts=self.scripts.for_view(), view_number=number)
