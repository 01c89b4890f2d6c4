"""The arithmetic of a read runs in a worker thread, beside entries and other reads (rule R8)."""

from balsadb.protocol.limits import Limits
from balsadb.replica.requests.request import ConnectionOrder
from replica.sizes_rig import SizesRig

SEARCH = "FT.SEARCH i *=>[KNN\t1\t@v\t$q] NOCONTENT PARAMS 2 q 5"


def searching():
    rig = SizesRig(Limits(), offloaded_units=0)
    rig.do(
        "FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2", "HSET a v 1", "HSET b v 4"
    )
    rig.replica.machine.state.search_cache.has_numpy = True
    return rig


def search(rig, order=None):
    request = rig.look(SEARCH.encode().split(b" "), order=order)
    rig.turn()
    return request


def test_others_are_served_during_a_computation_and_the_read_sees_one_state():
    rig, order = searching(), ConnectionOrder()
    first, second = search(rig, order), search(rig)
    later = rig.look("DBSIZE", order=order)
    [computation] = rig.computations
    computation.run()
    rig.do("DEL b", "HSET c v 7")
    assert (first.replies, second.replies, later.replies) == (None, None, None)
    computation.is_finished = True
    rig.turn()
    assert (first.replies[0].resp2, second.replies, later.replies) == ([1, b"b"], None, [2])
    [_, following] = rig.computations
    following.run()
    following.is_finished = True
    rig.turn()
    assert second.replies[0].resp2 == [1, b"b"]


def test_a_node_that_stops_answers_the_reads_that_wait_for_a_computation():
    rig = searching()
    request = search(rig)
    rig.replica.stop()
    assert request.replies[0].text.startswith(b"TRYAGAIN")
