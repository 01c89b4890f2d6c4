"""What the members of a cluster can do together.

Every node runs every command of the log. So a command that a member's version does not know must not get
there. A node says in its hello up to which *level* it can run commands. When all members have said that
they know a higher one, the leader raises the level of the cluster by an entry of the log, for ever. From
then on batches have the format with the number of that level, which an older program refuses with a
sentence instead of running them otherwise; and until then a node refuses what needs the level.

A new command, or a change of what an old one does, belongs to a new level: a row here, `Command.level`, and
`Keyspace.level` where a handler must still do what older members do.
"""

from __future__ import annotations

from typing import Final

PLAIN: Final = 1
"""Strings, transactions, sessions."""
USERS: Final = 2
"""Commands in the name of users. Not agreed upon: it is used as soon as there is a user."""
TYPES: Final = 3
"""Databases with numbers, and values that are not strings. Sessions end with their user, and each user has a
share of them."""
ROBUST: Final = 4
"""Whatever a command or a script observes follows from the log alone, and so does a script's step count."""
AGREED: Final = (TYPES, ROBUST)
"""The levels to which a leader raises a cluster, ascending."""
NEWEST: Final = ROBUST
"""What this program knows."""
UNSHARED: Final = NEWEST + 1
"""Of commands that a node answers by itself and that members of the newest level need not know. So nothing
that all members must decide alike goes by their names: neither users' rights nor scripts."""
