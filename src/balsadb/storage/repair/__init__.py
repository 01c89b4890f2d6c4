"""Offline tools: inspecting a data directory, and recovery from a lost majority."""
