"""What a node keeps for its clients: subscriptions, tracking, MONITOR and the slow log."""
