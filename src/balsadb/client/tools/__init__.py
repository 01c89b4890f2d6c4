"""For operator tools: which servers they talk to, and queries to one of them without retries."""
