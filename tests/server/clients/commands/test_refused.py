"""Commands that are only known so that they can say what to use instead."""

from __future__ import annotations


def test_the_way_is_named(ask):
    assert "SIGTERM" in ask("SHUTDOWN", "NOSAVE")
