"""The way of a read: its read index, the state machine and, if it is long, a read view."""
