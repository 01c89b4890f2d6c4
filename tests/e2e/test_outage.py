"""A network that is down for all for a while; a private one, with a loopback interface of its own."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from installed import lacks

pytestmark = pytest.mark.long

ALONE = ("unshare", "--map-root-user", "--net")
"""Starts a program as root of its own network, without any right on this machine's."""

OUTAGE_S = 14
"""Kernels would send again 12.6 s after the first loss, and then only at 25.4 s."""

SCRIPT = f"""
import subprocess, time
from balsadb import BlockingClerk
from balsadb.errors import ClientError
from balsadb.testing import LocalCluster

def loopback(state):
    subprocess.run(["ip", "link", "set", "lo", state], check=True)

loopback("up")
with LocalCluster(nodes=3) as cluster:
    with BlockingClerk(cluster.servers) as clerk:
        clerk.put("k", "before")
    loopback("down")
    time.sleep({OUTAGE_S})  # this is the outage
    loopback("up")
    healed = time.monotonic()
    while True:
        try:
            with BlockingClerk(cluster.servers, timeout=1) as clerk:
                clerk.put("k", "after")
                break
        except ClientError:
            assert time.monotonic() < healed + 60, "no write within 60 s"
    print(time.monotonic() - healed)
"""


def _possible() -> bool:
    if not (shutil.which("unshare") and shutil.which("ip")):
        return False
    return subprocess.run([*ALONE, "ip", "link", "set", "lo", "up"], capture_output=True).returncode == 0


def test_a_cluster_serves_soon_after_the_network_is_back():
    """The pauses of the kernels' own retransmission would keep it down for as long again."""
    if not _possible():
        lacks("unshare, ip and the permission to make a network namespace")
    done = subprocess.run([*ALONE, sys.executable, "-c", SCRIPT], capture_output=True, text=True, timeout=110)
    assert done.returncode == 0, done.stderr
    assert float(done.stdout) < 6
