"""Helpers that several packages share. They know nothing of the database."""
