"""The commands, with a folder for each data type. A module's `COMMANDS` is its part of the command table.

A handler is a function of (keyspace, argument vector). It reads first, decides, and makes its one change
last, through a `Keyspace` method that either makes the whole change or returns an error reply. A handler uses
no clock, no unseeded randomness and no node-local state, so that every replica does the same (rule S4).
"""
