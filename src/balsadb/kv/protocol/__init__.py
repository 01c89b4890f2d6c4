"""What nodes and clients agree on: replies, errors, limits, feature levels and the format of a batch."""
