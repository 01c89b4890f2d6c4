"""What compiled scripts run on: Lua's values and operations, and the limits of a run."""
