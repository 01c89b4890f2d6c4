"""What the load generators print, and how it is read."""

import re
import socketserver
import threading
from collections import Counter
from contextlib import contextmanager
from typing import ClassVar

import pytest

from harness import BenchError
from installed import require
from loads import Result, load_resp, merge, parse_report

REPORT = """
{"operations": 2000, "seconds": 4.0, "p50_ms": 1, "p95_ms": 2, "p99_ms": 3, "p999_ms": 4, "max_ms": 5}
"""


def test_what_a_load_generator_prints_is_read():
    assert parse_report(REPORT) == Result(2000, 500.0, p50=1, p95=2, p99=3, p999=4, maximum=5)


@pytest.mark.parametrize("missing", ["operations", "seconds", "p99_ms"])
def test_what_lacks_a_figure_is_refused(missing):
    with pytest.raises(BenchError, match="something unexpected"):
        parse_report(REPORT.replace(missing, "other"))


def test_generators_side_by_side_are_one_of_whom_the_slowest_says_when_it_was_over():
    """A thousand operations evenly between 0 and 1 ms, and a thousand between 1 and 3 ms."""
    fast = Result(1000, 1000.0, 0.5, 0.95, 0.99, 0.999, maximum=1.0, steps=((0.0, 0), (1.0, 1000)))
    slow = Result(1000, 500.0, 2.0, 2.9, 2.98, 2.998, maximum=3.0, steps=((1.0, 0), (3.0, 1000)))
    both = merge([fast, slow])
    assert (both.operations, both.rate, both.maximum) == (2000, 1000.0, 3.0)
    assert [both.p50, both.p95, both.p99, both.p999] == pytest.approx([1.0, 2.8, 2.96, 2.996])


def test_a_slow_generator_is_not_hidden_by_quick_ones():
    quick = Result(1000, 1000.0, 0.5, 0.95, 0.99, 0.999, maximum=1.0, steps=((0.0, 0), (1.0, 1000)))
    stuck = Result(100, 100.0, 50.0, 50.0, 50.0, 50.0, maximum=50.0, steps=((49.0, 0), (50.0, 100)))
    assert merge([quick, quick, stuck]).p99 > 49.0


ANSWERS = {b"SET": b"+OK\r\n", b"GET": b"$100\r\n%b\r\n" % (b"x" * 100)}


class Counting(socketserver.StreamRequestHandler):
    """Answers commands and counts them."""

    counts: ClassVar[Counter[bytes]] = Counter()
    answers: ClassVar[dict[bytes, bytes]] = ANSWERS

    def handle(self):
        while first := self.rfile.readline():
            words = []
            for _ in range(int(first[1:])):
                length = int(self.rfile.readline()[1:])
                words.append(self.rfile.read(length + 2)[:-2])
            assert re.fullmatch(rb"key:\d{12}", words[1])
            assert int(words[1][4:]) < 50
            self.counts[words[0]] += 1
            self.wfile.write(self.answers[words[0]])


@contextmanager
def serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()


@pytest.mark.parametrize(("operation", "pipeline"), [("SET", 1), ("GET", 1), ("SET", 7), ("GET", 7)])
def test_respbench_counts_what_was_answered(operation, pipeline):
    require("gcc")

    class Handler(Counting):
        counts: ClassVar[Counter[bytes]] = Counter()

    with serving(Handler) as address:
        result = load_resp([address, address], operation, 5, pipeline, 0.2, keys=50, value_bytes=100)
    assert result.operations == Handler.counts[operation.encode()] > 0
    assert 0 < result.p50 <= result.p99 <= result.maximum
    assert 0.2 <= result.operations / result.rate < 10


def test_respbench_ends_when_a_command_is_refused_or_a_key_is_missing():
    require("gcc")

    class Refusing(Counting):
        answers: ClassVar[dict[bytes, bytes]] = {b"SET": b"-ERR full\r\n", b"GET": b"$-1\r\n"}

    with serving(Refusing) as address:
        with pytest.raises(BenchError, match="ERR full"):
            load_resp([address], "SET", 1, 1, 0.1, keys=50)
        with pytest.raises(BenchError, match=r"\$-1"):
            load_resp([address], "GET", 1, 1, 0.1, keys=50)
