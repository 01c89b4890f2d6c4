"""A proxy that stalls while a client leaves."""

import select
import signal
import socket
import struct
import tempfile
import time

import pytest

from balsadb.proxy.client import WAITED_SECONDS
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.extra]

GOODBYE = pytest.param(
    "QUIT", marks=pytest.mark.skipif(not hasattr(select, "POLLRDHUP"), reason="Linux only")
)


@pytest.fixture
def node(node_port):
    with Wire(node_port) as wire:
        yield wire


@pytest.mark.parametrize("end", ["close", "reset", "Unix socket", "none", GOODBYE])
@pytest.mark.parametrize(("push", "pop"), [("RPUSH jobs a", "BLPOP"), ("ZADD jobs 1 a", "BZPOPMIN")])
def test_a_stalled_proxy_puts_back_what_was_popped_for_a_client_that_left_meanwhile(
    cluster, node, push, pop, end
):
    """The proxy finds the node's reply before the end of the client's input."""
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/socket" if end == "Unix socket" else None
        with (
            local_proxy(cluster.servers, *(["--listen", path] if path else [])) as proxy,
            Wire(path or proxy.port) as client,
        ):
            client.send(f"{pop} jobs 0")
            wait_until(lambda: b"blocked_clients:1" in node.ask("INFO clients"))
            proxy.process.send_signal(signal.SIGSTOP)
            try:
                time.sleep(WAITED_SECONDS)
                node.ask(push)
                wait_until(lambda: node.ask("EXISTS jobs") == b":0\r\n")
                if end == "reset":
                    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                if end == "QUIT":
                    client.send("QUIT")
                if end != "none":
                    client.socket.close()
            finally:
                proxy.process.send_signal(signal.SIGCONT)
            if end == "none":
                assert b"$1\r\na\r\n" in client.read()
                assert node.ask("EXISTS jobs") == b":0\r\n"
            else:
                wait_until(lambda: node.ask("EXISTS jobs") == b":1\r\n")
