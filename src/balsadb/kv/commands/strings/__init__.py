"""Strings, and what is stored in them: counters, bitmaps and HyperLogLogs."""
