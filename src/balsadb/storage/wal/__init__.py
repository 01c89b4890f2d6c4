"""The write-ahead log: its format, its segments, and recovery after a crash."""
