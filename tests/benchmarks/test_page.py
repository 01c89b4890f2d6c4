"""The tables that `make bench` writes."""

import re

import pytest

from harness import BenchError
from page import PAGE, table, written
from spreading import Tables


def test_a_figure_is_a_median_with_half_its_range_and_a_missing_one_is_blank():
    runs = {
        ("SET", "ours"): [11_000.0, 12_345.0, 13_469.0],
        ("SET", "theirs"): [0.5],
        ("GET", "ours"): [99.94],
    }
    assert table("op/s", runs).splitlines() == [
        "| op/s | ours | theirs |",
        "|---|---|---|",
        "| SET | 12,300 ±10 % | 0.5 ±0 % |",
        "| GET | 99.9 ±0 % |  |",
    ]


def test_every_table_of_the_page_is_written_by_the_benchmark():
    page = PAGE.read_text()
    names = ["machine", "rates", "costs", "queues", "waits", "documents", "checkpoints", "vectors"]
    names += ["million-vectors", "text", "text-million"]
    for name in names + [f"shards-{one}" for one in Tables(0).runs]:
        page = written(page, name, "measured")
    assert not re.search(r"^\|", page, re.MULTILINE)
    with pytest.raises(BenchError):
        written(page, "other", "")
