"""A blocking command is sent as a series of shorter ones."""

from balsadb.client import operations
from balsadb.client.call import ClerkOptions
from balsadb.client.rounds import Rounds
from balsadb.resp.parser import CommandParser


def begin(line):
    return Rounds(operations.execute(*line.split()).wait, ClerkOptions(), 0.0)


def words(rounds):
    return b" ".join(CommandParser().feed(rounds.command.encoded())[0]).decode()


def test_the_rounds_add_up_to_the_timeout():
    rounds, now, seconds = begin("BLPOP jobs 25"), 0.0, []
    while rounds.command is not None:
        seconds.append(float(words(rounds).split()[-1]))
        now += seconds[-1]
        rounds.answered(None, now)
    assert seconds == [10, 10, 5]


def test_an_early_empty_reply_is_a_client_unblock():
    rounds = begin("BLPOP jobs 0")
    rounds.answered(None, 3.0)
    assert rounds.command is None


def test_the_end_of_each_stream_is_resolved_before_the_first_round():
    rounds = begin("XREAD BLOCK 0 STREAMS $ b c $ 7-0 $")
    assert words(rounds) == "XREVRANGE c + - COUNT 1"
    rounds.answered([[b"5-1", [b"f", b"v"]]], 0.0)
    assert words(rounds) == "XREVRANGE $ + - COUNT 1"
    rounds.answered([], 0.0)
    assert words(rounds) == "XREAD BLOCK 10000 STREAMS $ b c 0-0 7-0 5-1"


def test_a_user_who_may_not_resolve_it_blocks_in_one_round():
    rounds = begin("XREAD BLOCK 60000 STREAMS a $")
    rounds.refused(0.0)
    assert words(rounds) == "XREAD BLOCK 60000 STREAMS a $"
