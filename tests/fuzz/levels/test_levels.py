"""The short form of `make test-levels`, and the faults that it must find."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.protocol.features import NEWEST
from fuzz.levels.campaign import OLDER
from fuzz.levels.comparison import Levels, Regression

CLOCK = [b"EVAL", b"return os.clock() > 0 and redis.pcall('JSON.GET', 'k') and 1 or 2", b"0"]
"""Succeeds at levels 4 and 5, with different replies."""


@pytest.mark.oracle
def test_the_newest_level_repeats_random_commands_of_the_last_one():
    Levels(max(OLDER), NEWEST).send_random(random.Random(0))


@pytest.mark.extra
@pytest.mark.parametrize("older", OLDER)
def test_the_newest_level_repeats_what_an_older_one_did(older):
    Levels(older, NEWEST).run_seed(older)


@pytest.mark.extra
def test_it_finds_that_level_5_counts_the_garbage_of_scripts():
    with pytest.raises(Regression, match=r"level 5: .*script ended because it allocated more than"):
        Levels(4, 5).run_seed(1)


@pytest.mark.parametrize("before", [[], [[b"EXEC", b"2"], [b"INCRBY", b"k", b"x"]]])
def test_it_finds_another_reply_also_behind_an_error_of_both(before):
    with pytest.raises(Regression):
        Levels(4, 5).send([*before, CLOCK])


def test_what_failed_may_succeed_and_leaves_no_difference():
    levels = Levels(4, 5)
    levels.send([[b"EVAL", b"return redis.call('JSON.SET', 'k', '$', '1')", b"0"]])
    assert levels.send([[b"EXISTS", b"k"]]) == 0


def test_a_reworded_error_excuses_no_success_of_the_same_command():
    levels = Levels(5, NEWEST)
    create = b"FT.CREATE i SCHEMA t TAG".split()
    levels.send([[b"EVAL", b"return redis.pcall(unpack(ARGV)).err", b"0", b"FT.DROPINDEX", b"i"]])
    with pytest.raises(Regression):
        levels.send(
            [[b"EVAL", b"redis.call(unpack(ARGV)) return #redis.call('FT.INFO', 'i')", b"0", *create]]
        )
