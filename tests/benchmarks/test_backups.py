"""What the benchmark of backups reads in the logs of nodes, and how it counts."""

from pathlib import Path

import pytest

from backups import Backup, Counter, read_log
from harness import BenchError

LOG = """
time=2026-12-21T16:05:10.000Z level=info node=2 event=role role=follower
time=2026-12-21T16:05:18.500Z level=info node=2 event=backup file=/b/one.balsa index=7 bytes=900 took_ms=1500
"""


def test_backups_are_read_from_a_log():
    ended = 1_797_869_118.5
    assert read_log(LOG) == [Backup(Path("/b/one.balsa"), ended - 1.5, ended, 900)]
    with pytest.raises(BenchError, match="no room"):
        read_log(LOG + 'time=2026-12-21T16:06:18.500Z event=backup-failed message="no room"\n')


def test_the_counter_knows_what_was_acknowledged_when():
    counter = Counter("127.0.0.1:1", 1, 1)
    counter.waits = lambda: [(1.0, 0.5), (2.0, 0.5), (3.0, 0.5)]
    assert [counter.acknowledged(at) for at in (1.4, 1.5, 2.6)] == [0, 1, 2]
