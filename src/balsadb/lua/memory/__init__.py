"""Measures what a running script holds, and frees the rest."""
