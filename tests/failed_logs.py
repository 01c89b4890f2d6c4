"""Keeps the logs of the servers of failed tests, in build/failed-tests/.

Every `LocalCluster` that is closed during a test, also in a subprocess, copies its logs into a directory of
that test. It is kept if the test fails. So is that of the last test of a file with a failure, since a cluster
that the file's tests share is closed after the last of them.

The report of the failure shows how the logs end, because CI may keep only its output.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import tempfile
import zlib
from pathlib import Path

import pytest

from balsadb.testing import KEEP_LOGS

LOGS_SHOWN = 12
LINES_SHOWN = 2
COLUMNS_SHOWN = 400


def directory_name(test: str) -> str:
    """Return a short file name that differs for each test id."""
    words = re.sub(r"[^\w.]+", "-", test.removeprefix("tests/"), flags=re.ASCII)
    return f"{words[:150]}-{zlib.crc32(test.encode()):08x}"


class FailedLogs:
    """A pytest plugin."""

    def __init__(self, kept: Path) -> None:
        self._kept = kept
        self._scratch = tempfile.TemporaryDirectory(prefix="balsadb-logs-")
        self._logs = Path(self._scratch.name, "logs")
        self._failed: list[pytest.Item] = []

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if terminalreporter.stats.keys() & {"failed", "error"} and self._kept.exists():
            terminalreporter.write_line(f"The logs of the failed tests' servers are in {self._kept}")

    def pytest_unconfigure(self) -> None:
        self._scratch.cleanup()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv(KEEP_LOGS, str(self._logs))
            result = yield
        if self._logs.exists():
            is_last = nextitem is None or nextitem.path != item.path
            if item in self._failed or (is_last and any(one.path == item.path for one in self._failed)):
                shutil.copytree(self._logs, self._kept / directory_name(item.nodeid), dirs_exist_ok=True)
            shutil.rmtree(self._logs, ignore_errors=True)
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item):
        report = yield
        if report.failed:
            self._failed.append(item)
            own = (getattr(item, "funcargs", None) or {}).get("tmp_path")
            if own is not None:  # for servers that were started otherwise, or never closed
                self._copy_logs_below(own)
            if ends := self._describe_ends():
                report.sections.append(("The ends of the servers' logs", ends))
        return report

    def _describe_ends(self) -> str:
        return "\n".join(
            f"{log.relative_to(self._logs)}: {line[:COLUMNS_SHOWN]}"
            for log in sorted(self._logs.rglob("*.log"))[:LOGS_SHOWN]
            for line in log.read_text(errors="replace").splitlines()[-LINES_SHOWN:]
        )

    def _copy_logs_below(self, top: Path) -> None:
        for folder, _, names in os.walk(top):
            if "CURRENT" in names:  # RocksDB's write-ahead log has the same suffix
                continue
            for log in (Path(folder, name) for name in names if name.endswith(".log")):
                target = self._logs / log.relative_to(top)
                target.parent.mkdir(parents=True, exist_ok=True)
                with contextlib.suppress(OSError):
                    shutil.copyfile(log, target)
