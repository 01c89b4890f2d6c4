"""The processes of a comparison: a node, and a proxy in front of a second node.

`BALSADB_TEST_PROXY` replaces the Python that runs `-m balsadb proxy`, for example with that of another
release. With `none` there is no proxy, and two nodes are compared, which checks the comparison itself.
"""

import contextlib
import os
import shlex
import sys
import time
from collections import deque

from balsadb.resp.frames import decode_frame
from balsadb.server.auth.logins import FAILURES_PER_ADDRESS_MAX, FAILURES_SECONDS
from balsadb.testing import LocalCluster
from local_proxy import local_proxy
from proxy.comparison.command import command
from proxy.comparison.connection import Connection
from proxy.comparison.relay import TrappingRelay
from proxy.comparison.stalls import Stalls

PASSWORD = "the-password-of-default"
NO_PROXY = ["none"]
PATIENCE = 60
"""Seconds after which a reply counts as missing."""


class Operator:
    """A connection of `default` straight to a node."""

    def __init__(self, port, password):
        self.connection = Connection(port, PATIENCE)
        if password:
            self.do(["AUTH", password])

    def ask_all(self, commands):
        self.connection.send(b"".join(command(one).encoded(0) for one in commands))
        return [self.connection.read() for _ in commands]

    def do(self, given):
        """Return the decoded reply to a command that must succeed."""
        (reply,) = self.ask_all([given])
        assert reply[:1] not in b"-(", (given, reply)
        return decode_frame(reply)

    def count(self, name):
        """Return a number from INFO clients."""
        return int(self.do("INFO clients").partition(name.encode() + b":")[2].split()[0])


class Rig:
    def __init__(self, stack, has_password, python, patience):
        self.password = PASSWORD if has_password else None
        self.patience = patience
        self.has_proxy = python != NO_PROXY
        self._failed_logins = deque()
        clusters = [
            stack.enter_context(contextlib.closing(LocalCluster(1, password=self.password))) for _ in range(2)
        ]
        self.relay = stack.enter_context(TrappingRelay(clusters[1].servers[0]))
        clusters[1].advertise[1] = self.relay.address
        for cluster in clusters:
            cluster.start()
        for cluster in clusters:
            cluster.wait_ready()
        self.ports = [int(cluster.servers[0].rpartition(":")[2]) for cluster in clusters]
        self.operators = [Operator(port, self.password) for port in self.ports]
        for operator in self.operators:
            stack.callback(operator.connection.socket.close)
        self.stalls = stack.enter_context(contextlib.closing(Stalls(Operator(self.ports[1], self.password))))
        if self.has_proxy:
            self.ports[1] = stack.enter_context(local_proxy([self.relay.address], python=python)).port

    def do(self, given):
        """Run a command straight on both nodes."""
        for operator in self.operators:
            operator.do(given)

    @contextlib.contextmanager
    def failing_logins(self, count):
        """Wait until so many logins may fail without reaching a node's rate limit, which depends on time."""
        failed = self._failed_logins
        while failed and len(failed) + count >= FAILURES_PER_ADDRESS_MAX:
            time.sleep(max(0.0, failed.popleft() + FAILURES_SECONDS - time.monotonic()))
        yield
        failed += [time.monotonic()] * count


class Rigs(contextlib.ExitStack):
    """A rig with a password for `default` and one without, each started when it is first needed."""

    def __init__(self, python=None, patience=PATIENCE):
        super().__init__()
        self._python = python or shlex.split(os.environ.get("BALSADB_TEST_PROXY", "")) or [sys.executable]
        self._patience = patience
        self._rigs = {}

    def get(self, has_password):
        if has_password not in self._rigs:
            self._rigs[has_password] = Rig(self, has_password, self._python, self._patience)
        return self._rigs[has_password]
