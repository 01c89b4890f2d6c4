"""Long reads keep to the memory budget of the process (rule R9)."""

from balsadb.replica.reads.job_memory import UNREAD_BYTES, UNREAD_MS
from replica.sizes_rig import SizesRig

KEYS = [b"%d" % number for number in range(400)]
VALUE = bytes(10_000)
READ = [b"MGET", *KEYS]
READ_BYTES = len(KEYS) * len(VALUE)


class Process(SizesRig):
    """A node whose memory is that of its jobs, and `other_bytes`."""

    def __init__(self, limit: int, later_bytes: int = 1 << 40, small_bytes: int = 1_000) -> None:
        super().__init__(long_read_units=8, small_read_bytes=small_bytes, later_reads_bytes_max=later_bytes)
        self.do(*[[b"SET", key, VALUE] for key in KEYS])
        self.other_bytes = 0
        self.peak = 0
        self.budget = self.machine.state.budget
        self.budget.limit = limit
        self.budget.measure = self.measure

    def measure(self) -> int:
        size = self.other_bytes + sum(job.size for job in self.replica.long_reads.jobs)
        self.peak = max(self.peak, size)
        return size

    def read_together(self, count: int) -> None:
        reads = [self.look(READ) for _ in range(count)]
        self.tick(100)
        assert all(read.replies == [[VALUE] * len(KEYS)] for read in reads)


def test_only_the_oldest_read_grows_large():
    node = Process(1 << 40, later_bytes=1, small_bytes=READ_BYTES // 4)
    first, second = node.look([*READ, *KEYS * 9]), node.look(READ)
    for _ in range(20):
        node.step()
    counts = node.replica.long_reads.queue.counts()
    assert (counts.running, counts.waiting, first.replies, second.replies) == (1, 1, None, None)
    node.turn()
    assert second.replies == [[VALUE] * len(KEYS)]


def test_reads_that_do_not_fit_together_run_one_after_the_other():
    node = Process(3 * READ_BYTES)
    node.read_together(20)
    assert READ_BYTES < node.peak <= node.budget.limit + READ_BYTES // 4  # one slice


def test_pipelines_of_short_reads_with_large_replies_take_their_memory_in_turn():
    node = Process(1 << 40, later_bytes=1)
    pipelines = [node.look(*[[b"GET", key] for key in KEYS]) for _ in range(10)]
    while pipelines[0].replies is None:
        node.step()
    assert all(one.interrupt().reply_bytes <= len(VALUE) for one in pipelines[1:])
    node.turn()
    assert all(one.replies == [VALUE] * len(KEYS) for one in pipelines)
    assert node.peak < 2 * READ_BYTES


def test_a_read_that_has_loaded_much_at_once_does_not_wait_with_it():
    node = Process(1 << 40, later_bytes=READ_BYTES // 4)
    node.read_together(20)
    assert node.peak < 2 * READ_BYTES


def test_a_read_that_runs_alone_may_take_the_room_of_writes_until_they_need_it():
    node = Process(10 * READ_BYTES)
    node.other_bytes = node.budget.shared_bytes
    node.read_together(1)
    read = node.look(READ)
    node.step()
    node.other_bytes = node.budget.most_bytes
    node.tick(20)
    assert read.replies == [node.budget.refusal()]


def test_a_read_that_can_not_fit_gets_an_error_that_names_the_setting_and_the_next_one_runs():
    node = Process(READ_BYTES * 2 // 3)
    large, small = node.look(READ), node.look(READ[:150])
    node.tick(30)
    assert b"memory-bytes" in large.replies[0].text
    assert small.replies == [[VALUE] * 149]
    assert (node.replica.long_reads.queue.counts().out_of_memory, node.machine.store.views) == (1, [])


def test_a_read_waits_for_unread_replies_for_a_bounded_time():
    node = Process(10 * READ_BYTES)
    node.budget.unread_bytes = lambda: 2 * UNREAD_BYTES
    read = node.look(READ)
    node.tick(UNREAD_MS // 10 - 5)
    assert read.replies is None
    node.tick(10)
    assert read.replies == [[VALUE] * len(KEYS)]


def test_the_reads_behind_it_wait_too():
    node = Process(10 * READ_BYTES)
    node.budget.unread_bytes = lambda: 2 * UNREAD_BYTES
    reads = [node.look(READ) for _ in range(3)]
    node.tick(UNREAD_MS // 10 - 5)
    assert [read.replies for read in reads] == [None] * 3
    node.budget.unread_bytes = lambda: 0
    node.tick(10)
    assert [read.replies for read in reads] == [[[VALUE] * len(KEYS)]] * 3
