"""The runtime of compiled scripts: Lua's values and operators, and the resource limits."""
