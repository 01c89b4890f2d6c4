"""Every bound that `apply` looks at.

These are constants of the format level: all replicas of a cluster must agree on them, so none is an option
of a node (rule S4). Changing one needs a new format level.
"""

from __future__ import annotations

from typing import Final

KEY_BYTES_MAX: Final = 64 * 1024
"""Length of a key. Longer ones can't be written; reading one finds nothing."""
VALUE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Length of a value, however it came about."""
CHANGE_BYTES_MAX: Final = 64 * 1024 * 1024
"""Keys and values that one log entry may write; commands past it are told to try again (rule S5)."""
LONG_ROOT_BYTES: Final = 32 * 1024
"""The record of a collection that is longer holds a long element. It counts there in full, however little
of it changes, since it stays in memory until a checkpoint has written it."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""Bytes of all values in the one reply of a command or transaction; past it the command is refused."""
READS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Bytes of the replies to reads that came together; those behind them are told to try again. It is more than
one connection may have unread, and no part of the format: reads change nothing."""
DIGESTS_KEPT: Final = 16
"""Digests that can still be asked for by their index (rule S8)."""
SHOWN_BYTES_MAX: Final = 128
"""How much of a client's own words an error text repeats, as in Redis."""
NAME_BYTES_MAX: Final = 32
"""No command's name is longer, so longer words are not worth a change of case."""
ITEMS_MAX: Final = 131_072
"""Items of collections that one command looks at or changes, so that others wait for some ten milliseconds at
most."""
ITEMS_PASSED_MAX: Final = 1_048_576
"""The same where items are only compared, a leaf at a time."""
LOOKUPS_MAX: Final = 4 * ITEMS_MAX
"""Items times the keys in which one command looks each of them up."""
LOOKED_BYTES: Final = 512
"""This many bytes of a string that a command goes through count as much as an item."""
EXPIRED_PER_ENTRY_MAX: Final = 1_000
"""Keys and sessions that one entry removes because they are due; further entries follow (rule S5)."""

FIELDS_EXPIRED_MAX: Final = 32
"""Fields of a hash that are removed at a time because they are due."""

SCRIPTS_MAX: Final = 1_024
"""Scripts that EVALSHA knows."""
SCRIPTS_BYTES_MAX: Final = 1024 * 1024
"""What they take together. Every checkpoint writes them all."""

LIBRARIES_MAX: Final = 1_024
"""Libraries of functions that FCALL can run."""
LIBRARIES_BYTES_MAX: Final = 512 * 1024
"""What they take together. Every checkpoint and the description of a backup hold them all."""

SESSIONS_MAX: Final = 131_072
"""Living sessions; past it none is opened."""
SESSION_NONCE_BYTES_MAX: Final = 64
"""Length of the name that a client draws for its session."""
SESSION_TTL_MS_MIN: Final = 1_000
SESSION_TTL_MS_MAX: Final = 24 * 60 * 60 * 1_000
"""Bounds of a session's time to live; one outside of them is refused."""
SESSION_WINDOW: Final = 1_024
"""Sequence numbers from a session's floor on that may be used; those beyond are refused."""
SEQUENCE_MAX: Final = 2**62
"""No sequence number and no acknowledgement may be greater."""
SESSION_BYTES_MAX: Final = 256 * 1024
"""What the kept replies of one session may take; past it a reply is not kept."""
REPLIES_BYTES_MAX: Final = 128 * 1024 * 1024
"""The same for all sessions together."""
SESSIONS_BYTES_MAX: Final = 256 * 1024 * 1024
"""What the sequence numbers of all sessions may take, kept or not; past it nothing new runs in a session."""

USERS_MAX: Final = 1_000
"""Users besides `default`."""
USER_NAME_BYTES_MAX: Final = 128
"""Length of a user's name."""
USER_PASSWORDS_MAX: Final = 8
"""Passwords that a user may have at the same time."""
USER_PATTERNS_MAX: Final = 64
"""Key patterns of a user."""
USERS_BYTES_MAX: Final = 256 * 1024
"""What all users together take in the state; past it a change is refused. Every checkpoint writes them
all."""
