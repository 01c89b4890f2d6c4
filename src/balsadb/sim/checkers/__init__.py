"""Invariant checkers. Each module checks one property and can be read on its own."""
