"""Commands whose standard streams are closed, as some supervisors start them."""

import signal
import subprocess
import sys

import pytest

from balsadb import BlockingClerk
from balsadb.testing import EXIT_WITH_STDIN, LocalCluster

pytestmark = pytest.mark.slow

CLOSED = ["/bin/sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"]


@pytest.mark.parametrize(
    ("closed", "out", "err"),
    [(">&-", "", ""), ("2>&-", "balsadb 0", ""), ("<&- >&- 2>&-", "", ""), ("<&-", "balsadb 0", "")],
)
def test_a_command_does_its_work_without_them(closed, out, err):
    line = ["/bin/sh", "-c", f'exec "$@" {closed}', "sh", sys.executable, "-m", "balsadb", "--version"]
    done = subprocess.run(line, capture_output=True, text=True)
    assert (done.returncode, done.stdout[: len(out)], done.stderr) == (0, out, err)


@pytest.mark.needs("/dev/full")
def test_a_full_standard_error_does_not_change_the_status():
    line = [sys.executable, "-m", "balsadb", "get", "k", "--servers", "127.0.0.1:1"]
    with open("/dev/full", "w") as full:
        assert subprocess.run(line, stderr=full).returncode == 3


def test_no_file_gets_the_number_of_a_closed_stream():
    program = (
        "from balsadb.cli.streams import open_standard_streams as go; go(); go()\n"
        "import os, sys\n"
        "print('lost'); print('lost', file=sys.stderr); assert sys.stdin.read() == ''\n"
        "sys.exit(os.open('/dev/null', os.O_RDONLY))\n"
    )
    assert subprocess.run([*CLOSED, sys.executable, "-c", program]).returncode > 2


def test_a_server_runs_without_them_and_a_hang_up_without_anything_to_reload_changes_nothing():
    shell = ["/bin/sh", "-c", f"unset {EXIT_WITH_STDIN}; {CLOSED[2]}", "sh"]
    command = [*shell, sys.executable, "-P", "-m", "balsadb.cli.serve"]
    with LocalCluster(nodes=1, command=command) as cluster, BlockingClerk(cluster.servers) as clerk:
        clerk.put("k", "v")
        process = cluster.nodes[1].process
        process.send_signal(signal.SIGHUP)
        clerk.put("other", "v")  # a signal is delivered before the process goes on
        assert clerk.get("k") == b"v"
        cluster.stop()
        assert process.returncode == 0
