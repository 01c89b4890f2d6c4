"""Fast checks of the catalogue: every patch applies, and scripted mutants stay few."""

from __future__ import annotations

from collections import Counter

import pytest

from mutants.catalogue import MUTANTS
from mutants.planting import Gone, planted


@pytest.mark.extra
def test_every_bug_finds_its_place():
    gone = []
    for mutant in MUTANTS:
        try:
            with planted(mutant.edits):
                pass
        except (Gone, AttributeError, ImportError) as error:
            gone.append(f"{mutant.name}: {error}")
    assert gone == []


def test_no_rule_has_more_than_one_scripted_mutant():
    counts = Counter(rule for mutant in MUTANTS if mutant.scenario for rule in mutant.rule.split(", "))
    assert {rule: count for rule, count in counts.items() if count > 1} == {}
