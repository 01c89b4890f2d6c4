"""All limits that affect how a log entry is applied.

All replicas must agree on these limits, so none is a node option (rule S4). Changing one needs a new feature
level.
"""

from __future__ import annotations

from typing import Final

KEY_BYTES_MAX: Final = 64 * 1024
"""Maximum length of a key. A longer key can't be written, and reads as missing."""
VALUE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Maximum length of a value, including the result of APPEND and similar commands."""
CHANGE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The write budget: bytes of keys and values that one log entry may write. Commands beyond it get TRYAGAIN
(rule S5)."""
LONG_ROOT_BYTES: Final = 32 * 1024
"""A collection record above this size holds a long element. Any change charges its full size to the write
budget, because the record stays in memory until a checkpoint has written it."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of the values in the reply to one command or transaction. Above it the command fails."""
READS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Limit on the replies to one batch of reads; later reads get TRYAGAIN. It is above one connection's output
limit. It is not fixed by the feature level, because reads change nothing."""
DIGESTS_KEPT: Final = 16
"""Number of digests that can still be queried by log index (rule S8)."""
SHOWN_BYTES_MAX: Final = 128
"""How much of a client's arguments an error reply quotes, as in Redis."""
NAME_BYTES_MAX: Final = 32
"""No command name is longer, so longer arguments need not be converted to upper case."""
ITEMS_MAX: Final = 131_072
"""Collection items that one command may read or change, so that it delays others by some ten milliseconds at
most."""
ITEMS_PASSED_MAX: Final = 1_048_576
"""The higher item limit for commands that only compare items, a leaf at a time."""
LOOKUPS_MAX: Final = 4 * ITEMS_MAX
"""Limit on items times keys, for a command that looks up each item in several keys."""
LOOKED_BYTES: Final = 512
"""Scanning this many bytes of a string counts as reading one item."""
EXPIRED_PER_ENTRY_MAX: Final = 1_000
"""Expired keys and sessions that one entry deletes. Further entries delete the rest (rule S5)."""

FIELDS_EXPIRED_MAX: Final = 32
"""Expired fields of one hash that are deleted at a time."""

SCRIPTS_MAX: Final = 1_024
"""Maximum number of cached scripts."""
SCRIPTS_BYTES_MAX: Final = 1024 * 1024
"""Maximum total size of the cached scripts. Every checkpoint writes them all."""

LIBRARIES_MAX: Final = 1_024
"""Maximum number of function libraries."""
LIBRARIES_BYTES_MAX: Final = 512 * 1024
"""Maximum total size of the libraries. Every checkpoint and every backup's description hold them all."""

SESSIONS_MAX: Final = 131_072
"""Maximum number of live sessions."""
SESSION_NONCE_BYTES_MAX: Final = 64
"""Maximum length of the random nonce with which a client opens a session."""
SESSION_TTL_MS_MIN: Final = 1_000
SESSION_TTL_MS_MAX: Final = 24 * 60 * 60 * 1_000
"""Allowed range of a session's TTL."""
SESSION_WINDOW: Final = 1_024
"""How many sequence numbers, starting at a session's floor, may be in use."""
SEQUENCE_MAX: Final = 2**62
"""Upper bound of a sequence number or acknowledgement."""
SESSION_BYTES_MAX: Final = 256 * 1024
"""Limit on the size of one session's stored replies. Above it, large replies are not stored."""
REPLIES_BYTES_MAX: Final = 128 * 1024 * 1024
"""Limit on the size of the stored replies of all sessions."""
SESSIONS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Limit on the command records of all sessions, with or without replies. Above it no session runs a new
command."""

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
