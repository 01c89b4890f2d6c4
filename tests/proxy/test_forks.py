"""The proxy tells the processes that a worker has forked from all others."""

import itertools
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from balsadb.proxy.forks import BURST_SECONDS, ClientProcess, Forks

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

WORKER = """
import os, socket, sys
connections = []
while order := os.read(0, 1):
    is_child = order != b"w"
    if is_child and os.fork():
        continue
    connection = socket.socket({family})
    connections.append(connection)
    connection.connect({address!r})
    if order == b"x":
        os.dup2(connection.fileno(), 0)
        os.execv("/bin/sh", ["sh", "-c", "echo >&0; read line"])
    connection.send(b"!")
    if is_child:
        connection.recv(1)
        break
"""
ITSELF = b"w"
FORK = b"f"
OTHER_PROGRAM = b"x"


class Transport:
    def __init__(self, connection):
        self.connection = connection

    def get_extra_info(self, name):
        return {"socket": self.connection}[name]


@pytest.fixture(params=[socket.AF_INET, socket.AF_UNIX], ids=["tcp", "unix"])
def connect(request):
    """Make a process, or a new child of it, connect."""

    def accept(order):
        worker.stdin.write(order)
        connection = stack.enter_context(listener.accept()[0])
        assert connection.recv(1)
        return Transport(connection)

    with ExitStack() as stack:
        listener = stack.enter_context(socket.socket(request.param))
        listener.bind(("127.0.0.1", 0) if request.param == socket.AF_INET else "")
        listener.listen()
        code = WORKER.format(family=int(request.param), address=listener.getsockname())
        worker = subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, bufsize=0)
        stack.enter_context(worker)
        yield accept


@pytest.fixture
def forks():
    return Forks(itertools.count(step=0.001).__next__)


def test_only_the_forks_of_a_worker_are_found(forks, connect):
    early = ClientProcess(forks, connect(FORK))
    assert not early.is_fork_of_worker()
    ClientProcess(forks, connect(ITSELF)).note_worker()
    assert early.is_fork_of_worker()
    assert ClientProcess(forks, connect(FORK)).is_fork_of_worker()
    assert not ClientProcess(forks, connect(OTHER_PROGRAM)).is_fork_of_worker()
    # It may be a tunnel, which carries the connections of web servers too.
    assert not ClientProcess(forks, connect(ITSELF)).is_fork_of_worker()


def test_a_sibling_of_a_worker_is_not_found(forks, connect):
    ClientProcess(forks, connect(FORK)).note_worker()
    assert not ClientProcess(forks, connect(FORK)).is_fork_of_worker()


def test_a_worker_is_remembered_without_its_connection(forks, connect):
    transport = connect(ITSELF)
    worker = ClientProcess(forks, transport)
    worker.note_worker()
    transport.connection.close()
    assert not worker.is_fork_of_worker()
    assert ClientProcess(forks, connect(FORK)).is_fork_of_worker()


def test_slow_searches_are_followed_by_a_pause(connect):
    forks = Forks(itertools.count(step=2 * BURST_SECONDS).__next__)
    ClientProcess(forks, connect(ITSELF)).note_worker()
    fork = ClientProcess(forks, connect(FORK))
    assert not fork.is_fork_of_worker()
    assert any(fork.is_fork_of_worker() for _ in range(10))
