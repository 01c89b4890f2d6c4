"""Every bug that we know how to make is found."""

from __future__ import annotations

import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor

import pytest

from balsadb.sim.runs import Kind
from mutants.catalogue import FOCUSES, MUTANTS
from mutants.hunting import first_failure, hunt
from mutants.planting import Edit, Gone, planted

STOPS = ("AssertionError", "DamagedTree", "DataError", "EntriesLost", "InvariantError", "ProtocolError")
"""Exceptions with which BalsaDB stops itself. Any other says that the mutant is broken, and finds nothing."""

SAMPLE = {
    "a vote is given to a log that is behind",
    "a follower acknowledges before its disk is done",
    "a leader reads without asking a quorum",
    "a follower reads without a read index",
    "a node campaigns in spite of its promise",
    "a follower's term is not compared",
    "a long read takes the last checkpoint, however old",
    "a joint configuration commits with a majority of the new voters",
    "a duplicate payload runs again",
    "a restart forgets the sessions",
    "a repeated sequence number runs again",
    "the state machine does not check a user's permissions",
    "nothing is synced",
    "a finished write causes no turn",
    "a write counts before it is on disk",
    "removed keys stay on disk",
    "ownership is checked only on arrival",
    "a split is decided before all newcomers have synced",
    "a node of an abandoned shard serves",
    "an installed snapshot is acknowledged before it is durable",
    "a retried write gets a new sequence number",
    "an error on a tagged connection is judged by its text",
    "a client accepts a stranger once its own servers are silent or refuse",
    "a message is delivered before it is committed",
    "a command that raised is not rolled back",
    "a collection grows without counting towards the memory limit",
    "a copy of a shrunken collection shares its pages",
    "ONCE remembers a malformed sequence number as an ack",
    "a read view copies the random seed",
}
"""The mutants that CI plants: of many topics, and found in few seeds."""

CLEAN_SEEDS = 30
"""Seeds of each special mixture of faults that must find nothing; the usual one has its own many runs."""


@pytest.fixture(scope="module")
def pool():
    """A process for every processor, and one more because some hunts wait for clocks.

    A bug is planted in one of them and does not affect the others.
    """
    processes = (os.cpu_count() or 1) + 1
    with ProcessPoolExecutor(processes, multiprocessing.get_context("spawn")) as pool:
        yield pool
        pool.shutdown(cancel_futures=True)


@pytest.fixture(scope="module")
def under_way(request, pool):
    """Everything that this session's tests wait for, all begun at once."""
    chosen = [item.callspec.params for item in request.session.items if hasattr(item, "callspec")]
    hunts = {
        params["mutant"].name: pool.submit(hunt, params["mutant"].name)
        for params in chosen
        if "mutant" in params
    }
    clean = {
        params["focus"]: pool.submit(first_failure, range(CLEAN_SEEDS), FOCUSES[params["focus"]])
        for params in chosen
        if "focus" in params
    }
    return hunts | clean


@pytest.mark.promise
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    "mutant",
    [pytest.param(one, id=one.name, marks=() if one.name in SAMPLE else pytest.mark.long) for one in MUTANTS],
)
def test_a_bug_on_purpose_is_found(mutant, under_way, record_property):
    catch = under_way[mutant.name].result()
    assert catch.kind is not Kind.PASSED, f"{mutant.name} survives: {catch.problem}"
    assert catch.kind is not Kind.CRASH or catch.found_by in STOPS, catch.problem
    record_property("found", f"{catch.runs or 'test':>4}  {mutant.name}: {catch.found_by}")


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("focus", FOCUSES)
def test_the_same_mixtures_of_faults_find_nothing_in_the_code_as_it_is(focus, under_way):
    assert under_way[focus].result() is None


def test_every_bug_has_its_own_name():
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS)


def test_the_sample_is_in_the_catalogue():
    assert SAMPLE - {mutant.name for mutant in MUTANTS} == set()


def test_a_mutant_whose_place_is_gone_fails_loudly():
    with pytest.raises(Gone), planted((Edit("raft.quorum:is_quorum", "no such text", ""),)):
        pass


def test_planting_is_undone():
    from balsadb.raft import quorum

    before = quorum.is_quorum
    with planted((Edit("raft.quorum:is_quorum", "* 2 >", "* 3 >"),)):
        assert quorum.is_quorum is not before
    assert quorum.is_quorum is before
