"""The counters that a node updates while it works, and the changes that it logs."""
