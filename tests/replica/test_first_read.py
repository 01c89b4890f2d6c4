"""Programs wait for a new cluster by reading from it."""

from balsadb.kv.protocol.features import NEWEST
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig


def test_a_new_cluster_answers_its_first_read_only_at_its_feature_level():
    rig = Rig(1, (1,), level=1)
    rig.replica.levels[1] = NEWEST
    rig.prompt = False
    read = Request(ConnectionOrder(), RequestKind.READ, [[b"GET", b"key"]], [], 1, 6)
    rig.replica.submit(read)
    for _ in range(100):
        rig.tick()
        if read.replies is not None:
            break
        if rig.writing is not None:
            rig.persist()
    assert (read.replies, rig.machine.level) == ([None], NEWEST)
