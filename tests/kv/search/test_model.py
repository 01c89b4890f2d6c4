"""The brute-force model notices wrong replies, and agrees with an index at the real thresholds."""

import random
from contextlib import closing

import pytest

from balsadb.sim.search.checker import SearchChecker
from balsadb.sim.search.model.answers import find_difference
from balsadb.sim.search.model.corpus import State
from balsadb.sim.search.queries import Queries
from balsadb.sim.search.vocabulary import DOCUMENTS, HASHES, Vocabulary
from balsadb.sim.search.writes import Writes
from kv.conftest import words

TWICE = 0.4483913580941
ONCE = 0.4129920403501
"""BM25 for a word that is in three of four documents, whose mean length is 1.5."""


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        ([3, b"c", TWICE, b"b", ONCE], ""),
        ([2, b"c", TWICE, b"b", ONCE], "the total"),
        ([3, b"c", TWICE, b"a", ONCE], "the order"),
        ([3, b"b", ONCE, b"c", TWICE], "the order"),
        ([3, b"c", TWICE, b"b", ONCE + 1e-7], "the score"),
        ([3, b"c", TWICE, b"d", ONCE], "does not match"),
        ([3, b"c", TWICE, b"c", TWICE], "not 2 results"),
        ([3, b"c", TWICE], "not 2 results"),
    ],
)
def test_only_the_right_reply_passes(fed, reply, problem):
    fed.do("FT.CREATE i SCHEMA t TEXT")
    fed.batch("HSET b t café", "HSET a t cafes", "HSET c t cafe,CAFE", "HSET d t green,tea")
    argv = words("FT.SEARCH i cafe NOCONTENT WITHSCORES LIMIT 0 2")
    with closing(State(fed.machine)) as state:
        found = find_difference(argv, reply, state.corpus(b"i"))
    assert problem in found if problem else found == ""


@pytest.mark.long
@pytest.mark.timeout(600)
def test_thousands_of_documents_equal_the_model(fed):
    vocabulary = Vocabulary(random.Random(1), 6_000)
    writes = Writes(vocabulary)
    fed.batch(writes.create(HASHES), writes.create(DOCUMENTS))
    for command in [*writes.setup(), *writes.setup()[:700]]:
        fed.do(command)
    queries = Queries(vocabulary)
    checker = SearchChecker()
    with closing(State(fed.machine)) as state:
        assert max(len(index.texts) for index in state.indexes()) > 3
        for _ in range(30):
            question = queries.draw()
            checker.check(question, fed.machine.read(question.argv), [state])
