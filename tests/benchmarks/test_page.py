"""The tables that `make bench` writes."""

import re
import sys

import pytest

import page
from harness import BenchError
from spreading import Tables
from tables import PAGE, README, median_and_range, ratios, roughly, table, written


def test_a_figure_is_a_mean_with_its_standard_error_and_a_missing_one_is_blank():
    runs = {
        ("SET", "ours"): [11_045.0, 13_645.0],
        ("SET", "theirs"): [0.5, 0.501],
        ("GET", "ours"): [99.94],
    }
    assert table("op/s", runs).splitlines() == [
        "| op/s | ours | theirs |",
        "|---|---|---|",
        "| SET | 12,300 ± 1,300 | 0.50 ± 0.01 |",
        "| GET | 99.9 |  |",
    ]


def test_a_headline_has_two_digits():
    assert [roughly(runs) for runs in ([13_000.0, 14_200.0], [558.0], [84.9])] == ["14,000", "560", "85"]


def test_a_median_has_half_its_range():
    assert median_and_range([11_000.0, 12_345.0, 13_469.0]) == "12,300 ±10 %"
    assert median_and_range([0.5]) == "0.5"


@pytest.mark.parametrize(("ours", "shown"), [([20, 60], "2.00 ± 0.00"), ([60, 20], "2.00 ± 2.00")])
def test_a_change_of_speed_that_both_systems_meet_is_no_error_of_their_ratio(ours, shown):
    runs = {("SET", "ours"): ours, ("SET", "theirs"): [10, 30], ("put", "ours"): ours}
    assert ratios(runs, "ours", "theirs") == {("SET", "ours / theirs"): shown}


def test_every_table_of_the_pages_is_written_by_a_benchmark():
    names = ["machine", "documents", "checkpoints", "vectors", "million-vectors", "text", "text-million"]
    names += ["large-values", *(f"shards-{one}" for one in Tables(0).runs)]
    texts = {path: path.read_text() for path in (PAGE, README)}
    for path, name, *_ in [*page.PLACES, *((PAGE, name) for name in names)]:
        texts[path] = written(texts[path], name, "measured")
    assert not re.search(r"^\|", texts[PAGE], re.MULTILINE)
    with pytest.raises(BenchError):
        written(texts[PAGE], "other", "")


@pytest.mark.needs("/proc", "posix_fallocate")
def test_a_part_is_saved_although_another_fails_and_can_be_written_again(tmp_path, monkeypatch):
    def count(experiment):
        for number, column in enumerate(experiment.turns("ab"), 1):
            experiment.note("counts", "turn", column, number)

    def fail(_experiment):
        raise BenchError("no peer")

    def run(*options):
        target.write_text("<!-- counts -->\n<!-- /counts -->")
        monkeypatch.setattr(sys, "argv", ["page.py", "--runs", "2", *options])
        return page.main(), "| turn | 2.50 ± 1.50 | 2.50 ± 0.50 |" in target.read_text()

    target = tmp_path / "page.md"
    monkeypatch.setattr(page, "is_compiled", lambda: True)
    monkeypatch.setattr(page, "RESULTS", tmp_path / "results")
    monkeypatch.setattr(page, "PLACES", [(target, "counts", lambda runs: table("", runs))])
    monkeypatch.setattr(page, "PARTS", {"first": fail, "second": count})
    assert run("--only", "second", "--dry-run") == (0, False)
    assert not page.RESULTS.exists()
    assert run() == (1, True)
    page.PARTS["second"] = fail
    assert run("--only", "second", "--rewrite") == (0, True)
