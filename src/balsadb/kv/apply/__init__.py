"""Applies log entries: permissions, prefetching, execution, expiry and notifications."""
