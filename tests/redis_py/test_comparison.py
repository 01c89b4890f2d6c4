"""`balsadb.redis` connects where and how redis-py does. `make fuzz TARGET=settings` tries more seeds."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from compatibility.releases import sources
from installed import require_package
from redis_py.comparison import arguments, clients

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
ROOT = Path(__file__).parents[2]


def test_someone_has_decided_on_every_parameter_of_redis_py():
    assert arguments.undecided() == set()


def test_a_new_parameter_is_noticed(monkeypatch):
    monkeypatch.setattr("redis.SSLConnection.__init__", lambda self, ssl_novelty=None: None)
    assert arguments.undecided() == {"ssl_novelty"}


def test_the_manual_lists_what_has_no_effect_or_is_refused():
    manual = (ROOT / "docs/redis-py-reference.md").read_text()
    manual = manual.partition("# The arguments of redis-py\n")[2].partition("\n#")[0]
    assert [
        name for name in (*arguments.WITHOUT_EFFECT, *arguments.REFUSED) if f"`{name}`" not in manual
    ] == []


@pytest.mark.oracle
@pytest.mark.slow
def test_clients_and_pools():
    outcomes = [clients.compare(seed) for seed in range(800)]
    assert outcomes.count("same") > 500
    assert {"refused", "piece"} <= set(outcomes)


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.extra
@pytest.mark.parametrize("scheme", ["balsadb", "redis"])
def test_celerys_broker_and_backend(scheme):
    require_package("celery")
    from redis_py.comparison import brokers

    for seed in range(60):
        assert brokers.compare_brokers(seed, scheme) == brokers.compare_backends(seed, scheme) == "same"


@pytest.mark.long
@pytest.mark.parametrize(
    "function", ["clients.compare", "brokers.compare_brokers", "brokers.compare_backends"]
)
def test_the_comparison_fails_on_release_0_5_0(tmp_path, function):
    require_package("celery")
    code = f"from redis_py.comparison import brokers, clients; [{function}(seed) for seed in range(60)]"
    path = os.pathsep.join(map(str, (sources("0.5.0", tmp_path), ROOT / "tests")))
    environment = os.environ | {"PYTHONPATH": path}
    done = subprocess.run([sys.executable, "-c", code], env=environment, capture_output=True, text=True)
    assert done.returncode == 1
    assert f"in {function.partition('.')[2]}\n" in done.stderr
