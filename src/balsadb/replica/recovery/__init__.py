"""Recovers from a command that raises (rule S9), and from a state that has diverged (rule S10)."""
