"""The short form of `make fairness`: heavy readers do not take a node past its memory."""

import contextlib
import sys

import pytest

from balsadb.testing import LocalCluster
from fairness import is_expected
from heavy_data import DataSet
from heavy_mixes import Mix, Trial, load
from heavy_reads import catalogue

pytestmark = [
    pytest.mark.slow,
    pytest.mark.promise,
    pytest.mark.skipif(sys.platform != "linux", reason="reads a process's peak memory from /proc"),
]

CAP_MIB = 1024
SECONDS = 5
MIXES = (
    ("FT.SEARCH:flat", "FT.AGGREGATE:large"),
    ("JSON.GET:value", "JSON.ARRLEN"),
    ("MGET:large", "GETRANGE", "DUMP:string"),
)


def test_a_hundred_heavy_readers_stay_within_the_memory_of_a_node(tmp_path):
    data = DataSet(0.01)
    data.vectors = 4000
    data.document_items = 60_000
    data.string_bytes = 16 << 20
    reads = {read.name: read for read in catalogue(data)}
    settings = {"memory-bytes": f"{CAP_MIB}MiB", "request-timeout-ms": 60_000}
    with LocalCluster(1, directory=tmp_path, settings=settings) as cluster:
        load(cluster, data)
        with contextlib.closing(Trial(cluster, CAP_MIB)) as trial:
            for names in MIXES:
                print(trial.run(Mix([reads[name] for name in names], 100, SECONDS)))
            print(trial.run(Mix(list(reads.values()), len(reads), SECONDS, builds=True)))
            # The readers that have left must have returned their memory.
            trial.outcomes.answered.clear()
            for names in MIXES:
                print(trial.run(Mix([reads[names[0]]])))
    assert trial.deaths == []
    assert 0 < trial.peak_mib <= CAP_MIB
    assert list(trial.outcomes.answered) == [names[0] for names in MIXES]
    assert [error for error in trial.outcomes.errors if not is_expected(error)] == []
