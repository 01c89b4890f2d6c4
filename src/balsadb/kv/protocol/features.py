"""Feature levels: which commands and behavior all members of a cluster support.

Every node applies every command in the log, so a command that some member's version does not know must never
get there. Each node announces its highest *level* in its handshake with a peer. When all members support a
higher level and the operator finishes the upgrade, the leader raises the cluster's level with a log entry,
permanently. Until then, nodes reject commands that need the level, and write nothing that an older version
can't read. From then on, batches carry the level as their format version, so an older version stops with an
error message instead of applying them differently.

A new command needs a new level in its declaration (`Command.level`). A change in an existing command's effect
needs a named behavior in `Features`, which the handler tests. Nothing else compares levels.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.limits import BEFORE_LEVEL_8, CURRENT, LEGACY

PLAIN: Final = 1
"""Feature level 1: strings, transactions and sessions."""
USERS: Final = 2
"""Feature level 2: commands on behalf of ACL users. Not negotiated, but used as soon as a user exists.

Until the first ACL SETUSER, a node writes what 0.1.0 reads: batch format 1 and state version 3. Each node
announces in its hello which batch formats it reads (rule S4), and ACL SETUSER returns TRYAGAIN with the id of
any member that can't read format 2. A member that is down can't be checked. If it returns with the older
version, it stops at the first entry that involves users, and resumes from there once upgraded."""
TYPES: Final = 3
"""Feature level 3: numbered databases and non-string types."""
ROBUST: Final = 4
"""Feature level 4: everything that a command or script can observe, including a script's step count, depends
only on the log.

Verdicts add a payload to no-op entries, and two fields to state version 7. The messages `ApplyReport`,
`KeyUses` and `SubscriberReport` need no new peer protocol, because they are sent only to nodes that have
announced level 4. The stored commit index keeps its format. It never exceeds the applied index, and older
versions still read it correctly as a lower bound."""
TRANSPARENT: Final = 5
"""Feature level 5: a proxy needs no permissions beyond those of its clients, memory has more limits, a
cluster can have shards, and there are JSON documents and search indexes.

Shards append a field to the state's metadata and to a backup's description, which only clusters with shards
write."""
LENIENT: Final = 6
"""Feature level 6: a script's garbage does not count towards its memory, and RESTORE reads newer JSON."""
SOUND: Final = 7
"""Feature level 7: no two keys share pages."""
LEVEL_8: Final = 8
"""Feature level 8: WATCH notices a key that came and went, and revisions jump in a restore."""
AGREED: Final = (TYPES, ROBUST, TRANSPARENT, LENIENT, SOUND, LEVEL_8)
"""The feature levels that a leader can raise its cluster to once all members support them, ascending."""
NEWEST: Final = LEVEL_8
"""The highest level that this version supports."""
HELD_FROM: Final = TRANSPARENT
"""A cluster at this level or above stays there until its upgrade is finished. A lower one rises by itself.

No later release may raise this: a cluster may never finish, and must still be able to go back."""
FIRST_RELEASES: Final = {
    TYPES: "0.3.0",
    ROBUST: "0.4.0",
    TRANSPARENT: "0.5.0",
    LENIENT: "0.6.0",
    SOUND: "0.7.0",
    LEVEL_8: "0.8.0",
}
"""The oldest release that supports each level."""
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

        self.databases_and_types = level >= TYPES
        """Batches name a database, and a transaction, script or ONCE may use all types."""
        self.log_time_offset = level >= TYPES
        """The leader records how far log time is ahead of the wall clock."""
        self.change_feed = level >= TYPES
        """CHANGES is known."""
        self.user_sessions = level >= TYPES
        """Each user has a session quota, and a deleted user's sessions end."""
        self.channel_permissions = level >= TYPES
        """ACL rules for channels apply. Before, they are ignored."""
        self.lazy_expiry_index = level >= TYPES
        """An extended TTL leaves its old entry in the expiry index, to be moved when it is due."""
        self.nested_reply_sizes = level >= TYPES
        """A reply's size includes nested strings. Before, only those at the top level count."""

        self.checksums = level >= ROBUST
        """The changes of each entry extend the running checksum (rule S10)."""
        self.verdicts = level >= ROBUST
        """Nodes report what they have applied, and skip a failed command together (rule S9)."""
        self.subscriber_counts = level >= ROBUST
        """Nodes report their subscribers to each other."""
        self.cluster_settings = level >= ROBUST
        """CONFIG SET changes settings for the whole cluster, and the leader records full disks."""
        self.key_sizes = level >= ROBUST
        """The size of each database, and its keys with a TTL, are counted."""
        self.large_limits = level >= ROBUST
        """Higher limits than `limits.LEGACY` apply, and removals have no limit on their items."""
        self.large_requests = level >= ROBUST
        """A large request enters the log in parts (rule P8)."""
        self.early_end = level >= ROBUST
        """An entry that writes or reads too much ends early (rule S5)."""
        self.background_digests = level >= ROBUST
        """The digest of a large state is computed on a read view."""
        self.exact_charges = level >= ROBUST
        """The write budget counts rewritten values, and a reply's overhead for each element."""
        self.string_edits = level >= ROBUST
        """A long string is edited in place."""
        self.bulk_changes = level >= ROBUST
        """Collections are filled, searched and cut by whole pages. Before, item by item."""
        self.item_bytes = level >= ROBUST
        """A collection with pages knows the size of its items."""
        self.logical_steps = level >= ROBUST
        """A script's step count does not depend on the layout of pages."""
        self.current_lua = level >= ROBUST
        """Scripts run on the current interpreter, and can't call SCRIPT or FUNCTION."""
        self.scans_inside = level >= ROBUST
        """Transactions and scripts may call SCAN, KEYS and their kin."""
        self.kept_replies = level >= ROBUST
        """A session keeps every reply until the client acknowledges it."""
        self.newer_options = level >= ROBUST
        """The options in `kv.commands.new_options` are known."""
        self.newer_payloads = level >= ROBUST
        """RESTORE accepts newer RDB versions and encodings, and checks all against limits."""
        self.reading_options = level >= ROBUST
        """An option such as SET's GET needs the permission to read the key."""
        self.reserved_channels = level >= ROBUST
        """Clients can't publish on Sentinel's channels."""
        self.dense_sketches = level >= ROBUST
        """A dense HyperLogLog never becomes sparse again."""
        self.exact_lag = level >= ROBUST
        """XINFO reports a consumer group's lag as Redis does after deletions."""

        self.free_sessions = level >= TRANSPARENT
        """ONCE and SESSION need no ACL permission of their own."""
        self.nopop = level >= TRANSPARENT
        """BLMPOP has NOPOP."""
        self.script_memory = level >= TRANSPARENT
        """The setting `script-max-memory` limits a script's memory."""
        self.abandoned_parts = level >= TRANSPARENT
        """The leader deletes the parts of a large request whose origin has stopped."""
        self.settings_in_transactions = level >= TRANSPARENT
        """A transaction may end with a change of the cluster's settings."""
        self.loading_in_scripts = level >= TRANSPARENT
        """Scripts can call SCRIPT and FUNCTION again, and pay for the code that these handle."""
        self.settings_in_backups = level >= TRANSPARENT
        """A backup has the cluster's settings. An older release would restore another state from it."""
        self.template_payloads = level >= TRANSPARENT
        """RESTORE accepts the RDB versions of Redis 8.10 and Valkey 9.2, and hash templates."""

        self.documents = level >= TRANSPARENT
        """RESTORE accepts JSON documents, and ACL rules may name the categories `json` and `search`."""

        self.shards = level >= TRANSPARENT
        """A database can move to a shard of its own."""

        self.held_memory = level >= LENIENT
        """`script-max-memory` limits what a script holds. Before, its garbage counts too."""
        self.finish_permission = level >= LENIENT
        """Scripts and ACL DRYRUN know that RAFT FINISH needs a permission. Nodes check it at every level."""
        self.stack_replies = level >= LENIENT
        """FT.INFO has all fields of Redis Stack, and the errors that programs compare have its texts."""
        self.langchain_filters = level >= LENIENT
        """A query may have the forms that LangChain.js writes: `@a.b:{x}` and `@f:({x}|{y})`."""
        self.shared_ranges = level >= LENIENT
        """In a batch, adjacent requests of `default` in one database share a `SelectedCaller`."""
        self.flush_by_shard = level >= LENIENT
        """A client for Redis Cluster can send FLUSHALL to each shard of database 0."""
        self.cbor_documents = level >= LENIENT
        """RESTORE accepts the JSON documents of Redis 8.8 and later, which are in CBOR."""
        self.vector_digests = level >= LENIENT
        """A search index stores a digest of each new block of vectors (rule X3)."""
        self.work_steps = level >= LENIENT
        """A step of background work ends by its work (`kv.state.steps`). Before, by a count of keys."""
        self.text_segments = level >= LENIENT
        """A search index stores words in segments, its tokenizer, and its last failure."""
        self.abandoned_shards = level >= LENIENT
        """A lost shard can start again with a new log (rule D11)."""
        self.derived_settings = level >= LENIENT
        """A backup of several shards marks the memory settings that their merge has added."""
        self.evicted_sessions = level >= LENIENT
        """SESSION OPEN and a refused ONCE make room by ending idle sessions that allow it (rule S6)."""
        self.inline_bytes = self.newest_limits.inline_bytes if level >= LENIENT else ALL_INLINE
        """A longer value is stored apart from its key, and a new expiry time adds only its length to the
        checksum."""

        self.own_pages = level >= SOUND
        """A collection gets a new id with its first page, and damaged keys are refused."""
        self.draws_in_scripts = level >= SOUND
        """Each random command of a logged script gets new numbers, instead of those of the first."""
        self.free_counts = level >= SOUND
        """The reply to PUBLISH is charged nothing, like the number that a session repeats after a restart."""
        self.unknown_uses = level >= LEVEL_8
        """OBJECT IDLETIME, and OBJECT FREQ in the log, fail instead of returning 0."""

        self.traced_removals = level >= LEVEL_8
        """Removed keys leave a trace for WATCH (`kv.state.removals`). Before, all missing keys are alike."""
        self.restore_gap = level >= LEVEL_8
        """Revisions jump in a restore. Nodes that different releases restore must begin at the same index."""
        self.pruned_expiry_index = level >= LEVEL_8
        """Stale entries leave the expiry index before they are due (`kv.apply.pruning`)."""
        self.full_nesting = level >= LEVEL_8
        """What is within a query's or expression's innermost parentheses is no further level of nesting."""
        self.bounded_memory = level >= LEVEL_8
        """`limits.CURRENT` applies, also to JSON documents and to the pages that one command changes."""

        self.limits = self.newest_limits if self.large_limits else LEGACY
        if self.limits == CURRENT and not self.bounded_memory:  # scaled limits apply to older levels too
            self.limits = BEFORE_LEVEL_8


_BY_LEVEL: Final = [Features(level) for level in range(NEWEST + 1)]


def features_at(level: int) -> Features:
    """Return the behaviors of a level, for code that has no state machine. Callers must not change them."""
    return _BY_LEVEL[level if level < NEWEST else NEWEST]


def is_held(level: int, supported: int = NEWEST) -> bool:
    """Tell whether a cluster stays below the `supported` level until its upgrade is finished."""
    return HELD_FROM <= level < supported
