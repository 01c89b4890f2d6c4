"""Commands take no more instructions than they did, by `benchmarks/instructions.py`."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

import balsadb
import instructions
from client_loads import PROXIED
from compatibility.releases import LAST, RELEASES, sources
from counted_client import CALLS
from counted_cluster import LOADS
from installed import require
from instructions import NAMES, ON_RESTARTED, RECORD, count, judge, judge_restarted

PIPELINED_PUT = "session in database 1: SET, 16 clients x 16"
SHORT = ["SET, 1 client", "SET, 64 clients", "GET, 1 client", "GET, 64 clients", PIPELINED_PUT]
BEST = json.loads(RECORD.read_text())
PLANTED = (
    "        sum(range({}))\n        incoming, flow = self._input, self._flow\n        if flow.closing:\n"
)


def test_every_load_has_a_ratio_to_the_last_release():
    assert (BEST["release"], set(BEST["ratios"])) == (RELEASES[LAST], set(NAMES))


@pytest.mark.parametrize(
    ("ours", "best", "is_met"), [(104, {}, True), (106, {}, False), (90, {"a": 0.8}, False)]
)
def test_a_load_may_be_5_percent_worse_than_the_release_or_than_its_best(ours, best, is_met):
    assert judge({"a": ours}, {"a": 100}, best) is is_met


@pytest.mark.parametrize(("restarted", "is_met"), [(119, True), (121, False)])
def test_restarted_nodes_may_take_a_fifth_more_than_fresh_ones(restarted, is_met):
    assert judge_restarted({"a": restarted}, {"a": 100}) is is_met


def test_a_commit_is_counted_once_for_the_same_loads(tmp_path, monkeypatch):
    numbers = iter([1, 2])
    monkeypatch.setattr(instructions, "CACHE", tmp_path)
    monkeypatch.setattr(instructions, "unpack", lambda commit, directory: directory)
    monkeypatch.setattr(instructions, "subprocess", SimpleNamespace(check_output=str))
    monkeypatch.setattr(instructions, "count", lambda names, sources: {names[0]: next(numbers)})
    assert [instructions.count_commit([name], "HEAD") for name in "aba"] == [{"a": 1}, {"b": 2}, {"a": 1}]


def beside_the_release(names, directory, own=None):
    require("valgrind")
    with ThreadPoolExecutor() as threads:
        release = threads.submit(count, names, sources=sources(LAST, directory / "release"))
        return count(names, sources=own), release.result()


@pytest.mark.extra
@pytest.mark.timeout(600)
def test_set_and_get_take_no_more_instructions(tmp_path):
    assert judge(*beside_the_release(SHORT, tmp_path), BEST["ratios"])


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("loads", [LOADS, CALLS, PROXIED], ids=["nodes", "clients", "proxy"])
def test_no_load_takes_more_instructions(loads, tmp_path):
    assert judge(*beside_the_release(list(loads), tmp_path), BEST["ratios"])


@pytest.mark.long
@pytest.mark.timeout(900)
def test_hot_keys_cost_restarted_nodes_little_more_than_fresh_ones():
    require("valgrind")
    assert judge_restarted(count(ON_RESTARTED, restarted=True), count(ON_RESTARTED))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_tenth_more_work_is_found(tmp_path):
    name, package = "GET, 64 clients", tmp_path / "src/balsadb"
    shutil.copytree(Path(balsadb.__file__).parent, package)
    path = package / "server/clients/net/connection.py"
    place = PLANTED.partition("\n")[2]
    assert path.read_text().count(place) == 1
    path.write_text(path.read_text().replace(place, PLANTED.format(85)))
    ours, release = beside_the_release([name], tmp_path, package.parent)
    assert not judge(ours, release, BEST["ratios"])
    assert ours[name] / release[name] < 1.13 * BEST["ratios"][name], "plant less work"
