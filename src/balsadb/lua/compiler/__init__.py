"""Translates the source of a script into Python functions."""
