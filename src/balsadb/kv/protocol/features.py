"""Feature levels: which commands and behavior all members of a cluster support.

Every node applies every command in the log, so a command that some member's version does not know must never
get there. Each node announces its highest *level* in its handshake with a peer. When all members support a
higher level, the leader raises the cluster's level with a log entry, permanently. Until then, nodes reject
commands that need the level. From then on, batches carry the level as their format version, so an older
version stops with an error message instead of applying them differently.

A new command, or a change in an existing command's effect, needs a new level: a constant here,
`Command.level`, and a check of `Keyspace.level` wherever a handler must still behave like older members.
"""

from __future__ import annotations

from typing import Final

PLAIN: Final = 1
"""Feature level 1: strings, transactions and sessions."""
USERS: Final = 2
"""Feature level 2: commands on behalf of ACL users. Not negotiated, but used as soon as a user exists."""
TYPES: Final = 3
"""Feature level 3: numbered databases and non-string types. Also, a deleted user's sessions end, and each
user has a session quota."""
ROBUST: Final = 4
"""Feature level 4: everything that a command or script can observe, including a script's step count, depends
only on the log."""
TRANSPARENT: Final = 5
"""Feature level 5: ONCE and SESSION need no ACL permission of their own, BLMPOP has NOPOP, a script's
memory is limited, and abandoned parts of large requests are deleted."""
AGREED: Final = (TYPES, ROBUST, TRANSPARENT)
"""The feature levels that a leader raises its cluster to once all members support them, ascending."""
NEWEST: Final = TRANSPARENT
"""The highest level that this version supports."""
UNSHARED: Final = NEWEST + 1
"""A pseudo feature level for node-local commands, such as SLOWLOG, that even members at the newest level may
not know. No replicated decision may depend on these commands, so ACL rules can't name them and scripts can't
call them."""
