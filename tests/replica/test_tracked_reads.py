"""What a request tells CLIENT TRACKING about the reads between its writes."""

from balsadb.protocol.limits import Limits
from replica.sizes_rig import SizesRig


def script(key: str) -> str:
    return f"EVAL_RO redis.call('GET',KEYS[1]) 1 {key}"


def test_the_keys_of_scripts_between_two_requests_go_to_their_own():
    rig = SizesRig(Limits())
    rig.replica.track(True)
    one = rig.ask("SET x 1", reads=[(0, script("a")), (1, script("b"))])
    other = rig.ask("SET y 1", script("d"), reads=[(0, script("c"))])
    rig.settle()
    assert one.order.written == other.order.written
    assert (one.seen_keys, other.seen_keys) == ([b"a", b"b"], [b"c", b"d"])


def test_a_request_of_several_entries_is_as_old_as_the_first():
    rig = SizesRig(Limits(entry_bytes=1_000))
    before = rig.machine.applied_index
    request = rig.ask(*[[b"SET", b"x", b"v" * 2_000]] * 3, reads=[(0, "GET k")])
    rig.settle()
    assert request.oldest_index == before < request.seen_index
