"""The index of subscribed patterns finds what trying each pattern finds, for less work."""

from __future__ import annotations

import random

import pytest

from balsadb.server.clients.services import patterns
from balsadb.server.clients.services.patterns import Patterns
from protocol.reference_glob import matches

PIECES = b"*", b"*", b"?", b"[", b"]", b"^", b"\\", b"a", b"b", b"ab", b"abba", b"\n"


@pytest.mark.parametrize("seed", range(5))
def test_the_matches_are_those_of_each_pattern_in_the_order_of_subscription(seed):
    rng, index, model, found = random.Random(seed), Patterns(), {}, 0
    for _ in range(200):
        if model and rng.random() < 0.3:
            index.discard(gone := rng.choice(list(model)))
            del model[gone]
        else:
            index.add(pattern := b"".join(rng.choices(PIECES, k=rng.randrange(5))))
            model[pattern] = None
        channel = b"".join(rng.choices(PIECES[2:], k=rng.randrange(4)))
        due = [pattern for pattern in model if matches(pattern, channel)]
        assert index.matching(channel) == due
        found += len(due)
    assert found > 100
    for pattern in model:
        index.discard(pattern)
    assert not index._by_gram


@pytest.mark.parametrize("form", [b"user:%d:*", b"*:%d:*", b"*r:%d:?"])
def test_a_channel_is_tried_with_few_patterns_and_only_its_own_is_compiled(form, monkeypatch):
    tried, compiled, matches, glob = [], [], patterns._Pattern.matches, patterns.Glob
    monkeypatch.setattr(
        patterns._Pattern, "matches", lambda one, name: tried.append(one) or matches(one, name)
    )
    monkeypatch.setattr(patterns, "Glob", lambda text: compiled.append(text) or glob(text))
    index = Patterns(form % number for number in range(2_000))
    assert index.matching(b"user:1234:x") == compiled == [form % 1234]
    assert len(tried) < 20
