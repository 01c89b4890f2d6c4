"""Options of the test suite, and the report of what was left out. CONTRIBUTING.md explains the markers."""

from __future__ import annotations

import gc
import os
import tempfile
import zlib
from collections import Counter
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from balsadb.server.runtime.descriptors import raise_limit
from balsadb.version import is_compiled
from clocks import clock_of_pauses, redis_clock
from failed_logs import FailedLogs
from installed import LACKS, require_ability
from real_redis import real_redis
from tiers import first_tier

__all__ = ["clock_of_pauses", "redis_clock"]

# No test may depend on the clock, and Hypothesis by default fails one whose examples take long.
settings.register_profile("full", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", settings.get_profile("full"), max_examples=20)
settings.load_profile("full")

# Tests start hundreds of servers. Each would compile all modules again, and take three times as long.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

raise_limit()  # macOS starts with 256 open files

ID_LENGTH_MAX = 200
LAST = ("tests/client/recipes/", "tests/proxy/", "tests/redis_py/")
"""Their clusters run until the end of the session, and even an idle node takes CPU time from later tests."""
LEFT_OUT = "balsadb/left-out"
"""Key in pytest's cache: the tests that the last run skipped for lack of something."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite-scripts",
        action="store_true",
        help="bring the expected traces in tests/raft/scripts to what happens now. Understand the difference "
        "first: a trace that changes is a protocol that changes, and may be a bug",
    )
    parser.addoption(
        "--failed-logs",
        default="build/failed-tests",
        metavar="DIRECTORY",
        help="where the logs of failed tests' servers are kept (default: %(default)s)",
    )
    parser.addoption(
        "--rest",
        action="store_true",
        help="run only the tests that `make test` leaves out, and those that the last run skipped for lack "
        "of a program, a package or root",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(*abilities): uses these ABILITIES of tests/installed.py")
    config.pluginmanager.register(FailedLogs(config.rootpath / config.getoption("--failed-logs")))


def pytest_make_parametrize_id(val: object) -> str | None:
    """Shorten long parameters: each worker holds all test ids, and some would have megabytes."""
    if not isinstance(val, bytes | str) or len(val) <= ID_LENGTH_MAX:
        return None
    data = val if isinstance(val, bytes) else val.encode(errors="replace")
    return f"{repr(data[:40])[2:-1]}...{zlib.crc32(data):08x}"


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep garbage collections from visiting ten thousand tests, which takes seconds.

    No test may call `gc.unfreeze`, since that would undo this for the rest of the run.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.nodeid.startswith(LAST))
    for item in first_tier(items):
        item.add_marker(pytest.mark.first)
    if config.getoption("--rest"):
        wanted = set(config.cache.get(LEFT_OUT, []))
        items[:] = [item for item in items if item.nodeid in wanted or not item.get_closest_marker("first")]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("patches") and is_compiled():
        pytest.skip("patches a compiled class")
    for marker in item.iter_markers("needs"):
        for ability in marker.args:
            require_ability(ability)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Say how many tests were skipped for lack of what."""
    skipped = [report for report in terminalreporter.stats.get("skipped", ()) if report.longrepr]
    reasons = {report.nodeid: report.longrepr[2].removeprefix("Skipped: ") for report in skipped}
    lacking = {test: why.removeprefix(LACKS) for test, why in reasons.items() if why.startswith(LACKS)}
    if hasattr(config, "cache") and not config.getoption("--rest"):
        config.cache.set(LEFT_OUT, sorted(lacking))
    if lacking:
        terminalreporter.section("tests left out, and what they need")
        for what, count in Counter(lacking.values()).most_common():
            terminalreporter.write_line(f"{count:5} {what}")


@pytest.fixture
def socket_path() -> Iterator[Path]:
    """Return a path for a Unix socket. macOS allows 103 bytes, which its `tmp_path` may exceed."""
    with tempfile.TemporaryDirectory() as directory:
        yield Path(directory, "socket")


@pytest.fixture(scope="session")
def redis_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """Start a Redis that keeps nothing, and return its port."""
    with real_redis(tmp_path_factory.mktemp("redis")) as port:
        yield port
