"""The event log, and the counters that a node updates while it works."""
