"""All limits that affect how a log entry is applied.

All replicas must agree on these limits, so none is a node option (rule S4). Changing a limit needs a new
feature level.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

NO_LIMIT: Final = 1 << 60
DATABASES: Final = 16
"""Number of databases."""
KEY_BYTES_MAX: Final = 64 * 1024
"""Maximum length of a key. A longer key can't be written, and reads as missing."""
VALUE_BYTES_MAX: Final = 128 * 1024 * 1024
"""Maximum length of a value or an element, including the result of APPEND and similar commands."""
CONSUMER_BYTES_MAX: Final = 1_024
"""Maximum length of a consumer's name from feature level 8 on. Each pending entry stores it twice."""
LONG_ROOT_BYTES: Final = 32 * 1024
"""Size above which a collection's root record is charged in full to the write budget whenever the collection
changes, because the record stays in memory until a checkpoint has written it. Only a long element makes a
root record this large."""
READS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Limit on the total size of the replies to one batch of reads; later reads in the batch get TRYAGAIN.

It is higher than the output limit of one connection. Changing it needs no new feature level, because reads
change nothing.
"""
DIGESTS_KEPT: Final = 16
"""Number of recent results of RAFT DIGEST that can still be queried by log index (rule S8)."""
SHOWN_BYTES_MAX: Final = 128
"""How many bytes of a client's arguments an error reply quotes, as in Redis."""
NAME_BYTES_MAX: Final = 32
"""Upper bound on the length of a command name, so longer arguments need not be converted to upper case."""
LOOKED_BYTES: Final = 512
"""In a script, scanning this many bytes of a string counts towards the step limit like reading one item."""
EXPIRED_PER_ENTRY_MAX: Final = 1_000
"""The most expired keys and sessions that one log entry deletes. Later entries delete the rest (rule S5)."""

STEP_WORK: Final = 2_560
"""The work after which a step of background work ends (`kv.state.steps`)."""
FIELDS_EXPIRED_MAX: Final = 32
"""The most expired fields of one hash that active expiry deletes at a time."""

SCRIPTS_MAX: Final = 1_024
"""Maximum number of cached scripts."""
LIBRARIES_MAX: Final = 1_024
"""Maximum number of function libraries."""

SESSIONS_MAX: Final = 131_072
"""Maximum number of live sessions."""
SESSION_NONCE_BYTES_MAX: Final = 64
"""Maximum length of the random nonce with which a client opens a session."""
SESSION_TTL_MS_MIN: Final = 1_000
SESSION_TTL_MS_MAX: Final = 24 * 60 * 60 * 1_000
"""The longest TTL that a session may have."""
EVICTABLE_NONCE: Final = b"evictable:"
"""A session whose nonce starts with this may end before its TTL, if sessions take too much room (rule S6)."""
EVICTABLE_IDLE_MS: Final = 60_000
"""Such a session is never evicted sooner after its last activity."""
SESSION_WINDOW: Final = 1_024
"""How many sequence numbers a session may use at once, counted from its lowest unacknowledged one."""
SEQUENCE_MAX: Final = 2**62
"""Upper bound of the `sequence` and `ack` arguments of ONCE."""
KEPT_BYTES_MAX: Final = 512 * 1024 * 1024
"""Limit on the total size of all sessions' records of executed commands, with their replies. Above it no
session runs a new command. A command that has run keeps its reply, so the last one may exceed the limit."""
SESSION_BYTES_MAX: Final = 256 * 1024
"""Below feature level 4, the limit on one session's stored replies. Above it, large ones are not stored."""
REPLIES_BYTES_MAX: Final = 128 * 1024 * 1024
"""Below feature level 4, the limit on the stored replies of all sessions."""
SESSIONS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Replaces `KEPT_BYTES_MAX` below feature level 4."""

USERS_MAX: Final = 1_000
"""Maximum number of users besides `default`."""
USER_NAME_BYTES_MAX: Final = 128
"""Maximum length of a user name."""
USER_PASSWORDS_MAX: Final = 8
"""Maximum number of passwords per user."""
USER_PATTERNS_MAX: Final = 64
"""Maximum number of key patterns per user."""
USERS_BYTES_MAX: Final = 256 * 1024
"""Maximum encoded size of all users. Every checkpoint writes them all."""


@dataclass(frozen=True)  # compiled code would look up the fields of a msgspec Struct by name
class Limits:
    """The limits that depend on the feature level. The simulator scales down those of the newest level.

    What the defaults allow fits a node of 2 GiB, which `benchmarks/size_limits.py` checks.
    """

    value_bytes: int = VALUE_BYTES_MAX
    items: int = 2_500_000
    """The most elements that one command may read, store or sort, and the most keys that KEYS returns."""
    compared_items: int = 100_000_000
    """The most list elements that LREM, LINSERT or LPOS may scan. It exceeds `items`, because these commands
    only compare the elements."""
    lookups: int = 100_000_000
    """The most member lookups of a command such as SINTER: the members times the number of input keys."""
    change_bytes: int = 320 * 1024 * 1024
    """The write budget of one command, transaction or script. Below level 4, a whole log entry shares it."""
    buffered_bytes: int = 640 * 1024 * 1024
    """Limit on the memory of the keys and pages that a transaction or script changes (`kv.store.overlay`)."""
    reply_bytes: int = 320 * 1024 * 1024
    """Maximum size of the values in a reply that is built in memory."""
    document_bytes: int = 64 * 1024 * 1024
    document_items: int = 2_500_000
    """The most text, and the most values and member names, of a JSON document that a write decodes."""
    scripts_bytes: int = 8 * 1024 * 1024
    """Maximum total size of the cached scripts. Every checkpoint writes them all."""
    libraries_bytes: int = 4 * 1024 * 1024
    """Maximum total size of the function libraries. Every checkpoint and backup holds them all."""
    entry_bytes: int = 64 * 1024 * 1024
    entry_work: int = 32_768
    """The work limit of one log entry. Once its commands have read this many items, or produced `entry_bytes`
    of writes and replies, its remaining commands don't run, and the origin proposes them again (rule S5)."""
    inline_bytes: int = 4_096
    """A longer value is stored apart from its key's record. Part of the disk format: it must never grow."""
    digest_records: int = 16_384
    """RAFT DIGEST of a state with more records than this is computed in the background (rule S8)."""
    measured_keys: int = 256
    """The most keys that a scan visits in one step of background work (`kv.state.steps`)."""
    step_work: int = STEP_WORK
    segment_texts: int = 1_024
    segment_words: int = 262_144
    """The most texts and words in a segment of a search index. A longer text has a segment of its own."""
    tail_texts: int = 128
    tail_words: int = 8_192
    """With this many texts or words, the tail of a segment is sealed."""
    chunk_bytes: int = 3_584
    """The most bytes of postings or of the vocabulary in one chunk, unless they are those of one word."""
    listed_segments: int = 64
    """The most segments that the vocabulary lists for a word."""


CURRENT: Final = Limits()
BEFORE_LEVEL_8: Final = Limits(
    items=10_000_000,
    change_bytes=1024 * 1024 * 1024,
    buffered_bytes=NO_LIMIT,
    reply_bytes=1024 * 1024 * 1024,
)
"""The limits at feature levels 4 to 7."""
LEGACY: Final = Limits(
    value_bytes=8 * 1024 * 1024,
    items=131_072,
    compared_items=1_048_576,
    lookups=524_288,
    change_bytes=64 * 1024 * 1024,
    buffered_bytes=NO_LIMIT,
    reply_bytes=64 * 1024 * 1024,
    scripts_bytes=1024 * 1024,
    libraries_bytes=512 * 1024,
)
"""The limits below feature level 4, which nodes of older releases apply too."""
