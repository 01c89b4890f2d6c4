"""Feature levels: which commands and behavior all members of a cluster support.

Every node applies every command in the log, so a command that some member's version does not know must never
get there. Each node announces its highest *level* in its handshake with a peer. When all members support a
higher level and the operator finishes the upgrade, the leader raises the cluster's level with a log entry,
permanently. Until then, nodes reject commands that need the level, and write nothing that an older version
can't read. From then on, batches carry the level as their format version, so an older version stops with an
error message instead of applying them differently.

A new command needs a new level in its declaration (`Command.level`). A change in an existing command's effect
needs a named behavior in `Features`, which the handler tests. Nothing else compares levels. A behavior stays
for good, because old logs are replayed by their own rules. Only `kv` and `lua` read those up to
`OLDEST_SERVED`.

Levels 1 and 2 were never negotiated, and count as level 0 in a state. Level 2 has added ACL users.
"""

from __future__ import annotations

from typing import Final

from balsadb.protocol.limits import BEFORE_LEVEL_8, CURRENT, LEGACY

NEWEST: Final = 8
"""The highest level that this version supports."""
OLDEST_SERVED: Final = NEWEST - 1
"""The level of the last release. A cluster stays there until its upgrade is finished. Below it, a node only
replays entries and raises the level."""
UNSHARED: Final = NEWEST + 1
"""A pseudo feature level for node-local commands, such as SLOWLOG, that even members at the newest level may
not know. No replicated decision may depend on these commands, so ACL rules can't name them and scripts can't
call them."""
ALL_INLINE: Final = 1 << 60
"""`Features.inline_bytes` at the levels that keep every value in its key's record."""


class Features:
    """What a cluster does at one feature level. Below a behavior's level, it does what older releases do."""

    def __init__(self, level: int = 0) -> None:
        self.newest_limits = CURRENT
        """The simulator and tests scale these down."""
        self.set_level(level)

    def set_level(self, level: int) -> None:
        """Switch to the behaviors and limits of a level."""
        self.level = level

        self.databases_and_types = level >= 3
        """Batches name a database, and a transaction, script or ONCE may use all types."""
        self.change_feed = level >= 3
        """CHANGES is known."""
        self.user_sessions = level >= 3
        """Each user has a session quota, and a deleted user's sessions end."""
        self.channel_permissions = level >= 3
        """ACL rules for channels apply. Before, they are ignored."""
        self.lazy_expiry_index = level >= 3
        """An extended TTL leaves its old entry in the expiry index, to be moved when it is due."""
        self.nested_reply_sizes = level >= 3
        """A reply's size includes nested strings. Before, only those at the top level count."""

        self.checksums = level >= 4
        """The changes of each entry extend the running checksum (rule S10)."""
        self.cluster_settings = level >= 4
        """CONFIG SET changes settings for the whole cluster, and the leader records full disks."""
        self.key_sizes = level >= 4
        """The size of each database, and its keys with a TTL, are counted."""
        self.large_limits = level >= 4
        """Higher limits than `limits.LEGACY` apply, and removals have no limit on their items."""
        self.large_requests = level >= 4
        """A large request enters the log in parts (rule P8)."""
        self.early_end = level >= 4
        """An entry that writes or reads too much ends early (rule S5)."""
        self.background_digests = level >= 4
        """The digest of a large state is computed on a read view."""
        self.exact_charges = level >= 4
        """The write budget counts rewritten values, and a reply's overhead for each element."""
        self.string_edits = level >= 4
        """A long string is edited in place."""
        self.bulk_changes = level >= 4
        """Collections are filled, searched and cut by whole pages. Before, item by item."""
        self.item_bytes = level >= 4
        """A collection with pages knows the size of its items."""
        self.logical_steps = level >= 4
        """A script's step count does not depend on the layout of pages."""
        self.current_lua = level >= 4
        """Scripts run on the current interpreter, and can't call SCRIPT or FUNCTION."""
        self.scans_inside = level >= 4
        """Transactions and scripts may call SCAN, KEYS and their kin."""
        self.kept_replies = level >= 4
        """A session keeps every reply until the client acknowledges it."""
        self.newer_options = level >= 4
        """SET, BITOP, XADD, XTRIM and XREADGROUP know their options of Redis 8."""
        self.newer_payloads = level >= 4
        """RESTORE accepts newer RDB versions and encodings, and checks all against limits."""
        self.reading_options = level >= 4
        """An option such as SET's GET needs the permission to read the key."""
        self.reserved_channels = level >= 4
        """Clients can't publish on Sentinel's channels."""
        self.dense_sketches = level >= 4
        """A dense HyperLogLog never becomes sparse again."""
        self.exact_lag = level >= 4
        """XINFO reports a consumer group's lag as Redis does after deletions."""

        self.free_sessions = level >= 5
        """ONCE and SESSION need no ACL permission of their own."""
        self.nopop = level >= 5
        """BLMPOP has NOPOP."""
        self.script_memory = level >= 5
        """The setting `script-max-memory` limits a script's memory."""
        self.abandoned_parts = level >= 5
        """The leader deletes the parts of a large request whose origin has stopped."""
        self.settings_in_transactions = level >= 5
        """A transaction may end with a change of the cluster's settings."""
        self.loading_in_scripts = level >= 5
        """Scripts can call SCRIPT and FUNCTION again, and pay for the code that these handle."""
        self.template_payloads = level >= 5
        """RESTORE accepts the RDB versions of Redis 8.10 and Valkey 9.2, and hash templates."""

        self.documents = level >= 5
        """RESTORE accepts JSON documents, and ACL rules may name the categories `json` and `search`."""

        self.shards = level >= 5
        """A database can move to a shard of its own."""

        self.held_memory = level >= 6
        """`script-max-memory` limits what a script holds. Before, its garbage counts too."""
        self.finish_permission = level >= 6
        """Scripts and ACL DRYRUN know that RAFT FINISH needs a permission. Nodes check it at every level."""
        self.stack_replies = level >= 6
        """FT.INFO has all fields of Redis Stack, and the errors that programs compare have its texts."""
        self.langchain_filters = level >= 6
        """A query may have the forms that LangChain.js writes: `@a.b:{x}` and `@f:({x}|{y})`."""
        self.flush_by_shard = level >= 6
        """A client for Redis Cluster can send FLUSHALL to each shard of database 0."""
        self.cbor_documents = level >= 6
        """RESTORE accepts the JSON documents of Redis 8.8 and later, which are in CBOR."""
        self.vector_digests = level >= 6
        """A search index stores a digest of each new block of vectors (rule X3)."""
        self.work_steps = level >= 6
        """A step of background work ends by its work (`kv.state.steps`). Before, by a count of keys."""
        self.text_segments = level >= 6
        """A search index stores words in segments, its tokenizer, and its last failure."""
        self.abandoned_shards = level >= 6
        """A lost shard can start again with a new log (rule D11)."""
        self.derived_settings = level >= 6
        """A backup of several shards marks the memory settings that their merge has added."""
        self.evicted_sessions = level >= 6
        """SESSION OPEN and a refused ONCE make room by ending idle sessions that allow it (rule S6)."""
        self.inline_bytes = self.newest_limits.inline_bytes if level >= 6 else ALL_INLINE
        """A longer value is stored apart from its key, and a new expiry time adds only its length to the
        checksum."""

        self.own_pages = level >= 7
        """A collection gets a new id with its first page, and damaged keys are refused."""
        self.draws_in_scripts = level >= 7
        """Each random command of a logged script gets new numbers, instead of those of the first."""
        self.free_counts = level >= 7
        """The reply to PUBLISH is charged nothing, like the number that a session repeats after a restart."""
        self.unknown_uses = level >= 8
        """OBJECT IDLETIME, and OBJECT FREQ in the log, fail instead of returning 0."""

        self.traced_removals = level >= 8
        """Removed keys leave a trace for WATCH (`kv.state.removals`). Before, all missing keys are alike."""
        self.restore_gap = level >= 8
        """Revisions jump in a restore. Nodes that different releases restore must begin at the same index."""
        self.pruned_expiry_index = level >= 8
        """Stale entries leave the expiry index before they are due (`kv.apply.pruning`)."""
        self.full_nesting = level >= 8
        """What is within a query's or expression's innermost parentheses is no further level of nesting."""
        self.implicit_secrets = level >= 8
        """Without a peer secret, nodes prove their password to each other."""
        self.standbys = level >= 8
        """A learner can be a standby. Older nodes would drop that from the configuration."""
        self.bounded_memory = level >= 8
        """`limits.CURRENT` applies, also to JSON documents and to the pages that one command changes."""
        self.database_rules = level >= 8
        """A user can be confined to databases (`kv.apply.confinement`)."""

        self.limits = self.newest_limits if self.large_limits else LEGACY
        if self.limits == CURRENT and not self.bounded_memory:  # scaled limits apply to older levels too
            self.limits = BEFORE_LEVEL_8


_BY_LEVEL: Final = [Features(level) for level in range(NEWEST + 1)]


def features_at(level: int) -> Features:
    """Return the behaviors of a level, for code that has no state machine. Callers must not change them."""
    return _BY_LEVEL[level if level < NEWEST else NEWEST]


def first_release(level: int) -> str:
    """Return the oldest release that supports a level."""
    return f"0.{level}.0"


def is_held(level: int, supported: int) -> bool:
    """Tell whether a cluster stays below the `supported` level until its upgrade is finished."""
    return OLDEST_SERVED <= level < supported
