"""A few seeds find nothing, here and on Redis, and they find bugs that tracking has had or could have."""

import pytest

from fuzz.tracking.campaign import LostInvalidation, NeedlessInvalidation, run_seed
from mutants.planting import Edit, planted
from real_redis import real_redis
from tiers import few

pytestmark = pytest.mark.patches  # the simulated client port has a clock of its own

SHORT_SEEDS = 4
HUNTED_SEEDS = 40
_TRACKING = "server.clients.services.tracking:"
BUGS = {
    "a flush forgets the reads that have followed it": (
        LostInvalidation,
        f"{_TRACKING}Tracking.tell",
        "_place(reads[taken]) < change.index",
        "(change.key is None or _place(reads[taken]) < change.index)",
    ),
    "a second read of a key hides its change": (
        LostInvalidation,
        f"{_TRACKING}Tracking.tell",
        "self._take_change(change)",
        "[self._readers.get(change.key, {}).pop(read.tracker, None) for read in reads[taken:] "
        "if read.seen_index >= change.index and change.key in keys_read(read)]; self._take_change(change)",
    ),
    "a long read is invalidated without a change": (
        NeedlessInvalidation,
        f"{_TRACKING}Tracking._take_request",
        "request.oldest_index)",
        "request.oldest_index); "
        "[self._send(tracker, Invalidations([[key]]), (2**60, 2**60)) "
        "for key in keys_read(request) if request.progress]",
    ),
    "a long read is not told what has changed meanwhile": (
        LostInvalidation,
        f"{_TRACKING}Tracking._take_read",
        "index < self._index",
        "False",
    ),
    "a pipeline counts as being as new as its last read": (
        LostInvalidation,
        f"{_TRACKING}Tracking._take_request",
        "request.oldest_index",
        "request.seen_index",
    ),
    "with NOLOOP a write forgets the read that follows it": (
        LostInvalidation,
        f"{_TRACKING}_place",
        "request.kind is RequestKind.WRITE",
        "False",
    ),
}


@pytest.mark.oracle
def test_no_copy_outlives_a_change_and_no_message_is_needless():
    counts = [run_seed(seed) for seed in range(SHORT_SEEDS)]
    assert all(one["copies"] > 1_000 and one["invalidations"] > 100 for one in counts)


@pytest.mark.oracle
@pytest.mark.parametrize("seed", few(range(100, 140), 3))
def test_redis_passes_too_and_sends_the_same_messages(seed, tmp_path):
    with real_redis(tmp_path) as port:
        assert run_seed(seed, port)["rounds compared with Redis"]


@pytest.mark.extra
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found(name):
    def hunt():
        for seed in range(HUNTED_SEEDS):
            run_seed(seed)

    finding, *edit = BUGS[name]
    with planted((Edit(*edit),)), pytest.raises(finding):
        hunt()
