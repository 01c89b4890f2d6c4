"""Runs `balsadb proxy` in front of some servers."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from balsadb.testing import KEEP_LOGS, _choose_ports
from kit.waiting import comes_true


@dataclass
class LocalProxy:
    """A running proxy."""

    process: subprocess.Popen[bytes]
    port: int
    http: str
    log: Path

    def metric(self, name: str) -> float:
        """Return the value of `balsadb_proxy_NAME`."""
        with urllib.request.urlopen(f"{self.http}/metrics", timeout=30) as page:
            return float(re.findall(rf"^balsadb_proxy_{name} (\S+)", page.read().decode(), re.MULTILINE)[0])


@contextlib.contextmanager
def local_proxy(
    servers: Sequence[str], *flags: str, python: Sequence[str] = (sys.executable,)
) -> Iterator[LocalProxy]:
    """Run a proxy on a free loopback port; `flags` may name another address."""
    ((port, _, http),) = _choose_ports(1, None, "127.0.0.1")
    command = [*python, "-m", "balsadb", "proxy", "--servers", ",".join(servers)]
    command += ["--listen", f"127.0.0.1:{port}", "--http-listen", f"127.0.0.1:{http}", *flags]
    with tempfile.NamedTemporaryFile() as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        proxy = LocalProxy(process, port, f"http://127.0.0.1:{http}", Path(output.name))
        try:
            comes_true(lambda: "event=ready" in proxy.log.read_text() or process.poll() is not None, 120)
            if "event=ready" not in (log := proxy.log.read_text()):
                raise RuntimeError(f"the proxy did not start: {log}")
            yield proxy
            if "event=unexpected" in (log := proxy.log.read_text()):
                raise RuntimeError(f"the proxy raised an exception: {log}")
        finally:
            process.kill()
            process.wait()
            if kept := os.environ.get(KEEP_LOGS):
                os.makedirs(kept, exist_ok=True)
                shutil.copy(proxy.log, Path(kept, f"proxy-{port}.log"))
