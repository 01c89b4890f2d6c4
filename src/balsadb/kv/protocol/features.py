"""Feature levels: which commands and behavior all members of a cluster support.

Every node applies every command in the log, so a command that some member's version does not know must never
get there. Each node announces its highest *level* in its hello. When all members support a higher level, the
leader raises the cluster's level with a log entry, permanently. From then on batches use the format with that
level's number, which an older version rejects with an error message instead of applying it differently. Until
then, nodes reject commands that need the level.

A new command, or a change in an existing command's effect, needs a new level: a constant here,
`Command.level`, and a check of `Keyspace.level` wherever a handler must still behave like older members.
"""

from __future__ import annotations

from typing import Final

PLAIN: Final = 1
"""Strings, transactions, sessions."""
USERS: Final = 2
"""Commands on behalf of ACL users. Not negotiated: it is used as soon as a user exists."""
TYPES: Final = 3
"""Numbered databases and non-string types. Sessions end with their user, and each user has a quota of
them."""
ROBUST: Final = 4
"""Whatever a command or a script observes follows from the log alone, and so does a script's step count."""
AGREED: Final = (TYPES, ROBUST)
"""The levels to which a leader raises a cluster, ascending."""
NEWEST: Final = ROBUST
"""The highest level that this version supports."""
UNSHARED: Final = NEWEST + 1
"""The level of node-local commands that members at the newest level may not know. No replicated decision may
depend on their names, neither in ACL rules nor in scripts."""
