"""What nodes and clients share: replies, errors, limits, the keys of a command and their slots."""
