"""The functions that a script finds. Each takes the run first, and then what the script gives it."""
