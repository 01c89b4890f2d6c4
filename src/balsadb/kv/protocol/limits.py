"""All limits that affect how a log entry is applied.

All replicas must agree on these limits, so none is a node option (rule S4). Changing a limit needs a new
feature level.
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
"""A collection's root record above this size holds a long element. Any change to such a collection charges
the whole record to the write budget, because the record stays in memory until a checkpoint has written it."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of the values in the reply to one command or transaction. Above it the command fails."""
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
ITEMS_MAX: Final = 131_072
"""The most collection items that one command may read or change, so that it delays other commands by tens of
milliseconds at most."""
ITEMS_PASSED_MAX: Final = 1_048_576
"""The higher item limit of LREM, LINSERT and LPOS, which are fast per item because they only compare."""
LOOKUPS_MAX: Final = 4 * ITEMS_MAX
"""Limit on the number of items times the number of keys, for a command such as SINTER that looks up each item
in several keys."""
LOOKED_BYTES: Final = 512
"""In a script, scanning this many bytes of a string counts towards the step limit like reading one item."""
EXPIRED_PER_ENTRY_MAX: Final = 1_000
"""The most expired keys and sessions that one log entry deletes. Later entries delete the rest (rule S5)."""

FIELDS_EXPIRED_MAX: Final = 32
"""The most expired fields of one hash that active expiry deletes at a time."""

SCRIPTS_MAX: Final = 1_024
"""Maximum number of cached scripts."""
SCRIPTS_BYTES_MAX: Final = 1024 * 1024
"""Maximum total size of the cached scripts. Every checkpoint writes them all."""

LIBRARIES_MAX: Final = 1_024
"""Maximum number of function libraries."""
LIBRARIES_BYTES_MAX: Final = 512 * 1024
"""Maximum total size of the function libraries. Every checkpoint and backup holds them all."""

SESSIONS_MAX: Final = 131_072
"""Maximum number of live sessions."""
SESSION_NONCE_BYTES_MAX: Final = 64
"""Maximum length of the random nonce with which a client opens a session."""
SESSION_TTL_MS_MIN: Final = 1_000
SESSION_TTL_MS_MAX: Final = 24 * 60 * 60 * 1_000
"""A session's TTL must be between `SESSION_TTL_MS_MIN` and this."""
SESSION_WINDOW: Final = 1_024
"""How many sequence numbers a session may use at once, counted from its lowest unacknowledged one."""
SEQUENCE_MAX: Final = 2**62
"""Upper bound of the `sequence` and `ack` arguments of ONCE."""
SESSION_BYTES_MAX: Final = 256 * 1024
"""Limit on the size of one session's stored replies. Above it, large replies are not stored."""
REPLIES_BYTES_MAX: Final = 128 * 1024 * 1024
"""Limit on the size of the stored replies of all sessions."""
SESSIONS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Limit on the memory with which all sessions remember executed commands, including the stored replies. Above
it no session runs a new command."""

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
