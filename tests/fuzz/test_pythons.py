"""The comparison of Pythons notices a difference, and its inputs get far."""

import pytest

from fuzz import transcript
from fuzz.pythons import agree


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [("ab", "ab", True), ("ab", "ac", False), ("ab", "a", False), ("", "", False)],
)
def test_only_whole_and_equal_transcripts_agree(one, other, is_same):
    assert agree(["old", "new"], [one, other]) is is_same


@pytest.mark.slow
@pytest.mark.parametrize("kind", [transcript.scripts, transcript.searches, transcript.documents])
def test_some_inputs_are_answered_and_some_are_refused(kind):
    lines = list(kind(1))
    refused = [line for line in lines if " -> b'-" in line or ' -> b"-' in line]
    assert 10 <= len(refused) <= len(lines) - 10
