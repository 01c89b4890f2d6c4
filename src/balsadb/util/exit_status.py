"""The exit statuses of the `balsadb` command."""

FAILED = 1
WRONG_USAGE = 2
NO_ANSWER = 3
"""Exit status when no server replies, in commands such as `get`, where status 1 means "no such key"."""
INTERRUPTED = 130
"""The conventional exit status after Ctrl-C."""
