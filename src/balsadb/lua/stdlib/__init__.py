"""The standard library of scripts. Each function takes the `Run` first, and then its Lua arguments."""
