"""Runs in which database 1 is split off: two Raft groups, each a `World` with its own faults and checkers."""
