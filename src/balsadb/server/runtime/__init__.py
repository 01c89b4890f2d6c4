"""The drive loop of a node, with its disk, checkpoints, clocks and watchdog."""
