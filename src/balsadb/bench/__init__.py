"""The load generator of `balsadb bench`: its commands, its clients and their latencies."""
