"""Commands that wait for a key to change, or for more copies of a write."""
