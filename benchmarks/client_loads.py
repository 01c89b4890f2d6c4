"""Drives `counted_client.py` under callgrind, against a node of this checkout that is not counted."""

from __future__ import annotations

import contextlib
import select
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from balsadb.testing import LocalCluster
from counted_client import CALLS, DEPTH, ELEMENTS, KEY, LIST
from counted_cluster import FOUND, GET, MARK, OK, SET, VALUE, Load
from harness import BenchError, answers, free_ports, resp_call, split_address
from kit.waiting import TimedOut, wait_until
from lockstep_relay import receive, relaying, wait_for_state

PROGRAM = Path(__file__).with_name("counted_client.py")
PROXIED = {
    f"proxy: {command}, {shape}": Load(request % 0, reply, clients, depth, rounds, 0)
    for command, request, reply in (("SET", SET, OK), ("GET", GET, FOUND))
    for shape, clients, depth, rounds in (
        ("alone", 1, 1, 32),
        (f"{DEPTH} pipelined", 1, DEPTH, 4),
        ("32 clients", 32, 1, 2),
    )
}
RUNS = 3
"""How often each load is counted. The median is used, so that one disturbed run changes nothing."""
WARM_RUNS = 5
PATIENCE_SECONDS = 180.0


class Counted:
    """The process that callgrind counts."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process

    def tell(self, line: str) -> None:
        """Send a line, and wait until the process has acted on it."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{line}\n".encode())
        ready, _, _ = select.select([self._process.stdout], [], [], PATIENCE_SECONDS)
        if not ready or self._process.stdout.readline() != b"\n":
            raise BenchError(f"no answer to {line!r}")

    def measure(self, loads: Sequence[Callable[[], None]]) -> None:
        """Warm the loads up, and then run each of them `RUNS` times between two marks."""
        for run in loads:
            for _ in range(WARM_RUNS):
                run()
        switch = ["vgdb", f"--pid={self._process.pid}", "--max-invoke-ms=0", "instrumentation", "on"]
        with subprocess.Popen(switch, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as switching:
            while switching.poll() is None:
                loads[0]()  # valgrind takes the command only while the process runs
        if switching.returncode:
            raise BenchError("vgdb could not turn the instrumentation on")
        for run in loads:
            for _ in range(RUNS):
                self.tell(MARK)
                run()
                wait_for_state(self._process.pid, "S")
                self.tell(MARK)

    def send(self, load: Load, clients: Sequence[socket.socket]) -> None:
        """Run a load through a proxy, which finds the commands of all clients at once."""
        for _ in range(load.rounds):
            wait_for_state(self._process.pid, "S")
            with self._stopped() if len(clients) > 1 else contextlib.nullcontext():
                for client in clients:
                    client.sendall(load.request * load.depth)
            for client in clients:
                _expect(client, load.reply * load.depth)

    @contextlib.contextmanager
    def _stopped(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        wait_for_state(self._process.pid, "T")
        yield
        self._process.send_signal(signal.SIGCONT)


def _expect(client: socket.socket, replies: bytes) -> None:
    while replies:
        data = receive(client)
        if not replies.startswith(data):
            raise BenchError(f"the proxy replied {data[:200]!r}")
        replies = replies[len(data) :]


@contextlib.contextmanager
def _started(python: Sequence[str], environment: Mapping[str, str], *arguments: str) -> Iterator[Counted]:
    """Start a node, the counted process, and the relay between them."""
    relay = f"127.0.0.1:{free_ports(1)[0]}"
    line = [*python, str(PROGRAM), relay, *arguments]
    pipe = subprocess.PIPE
    with LocalCluster(1, advertise={1: relay}) as cluster, tempfile.TemporaryFile("w+") as log:
        node = cluster.nodes[1].client_address
        resp_call(node, "SET", KEY, VALUE, seconds=PATIENCE_SECONDS)
        resp_call(node, "RPUSH", LIST, *ELEMENTS, seconds=PATIENCE_SECONDS)
        with subprocess.Popen(line, 0, env=environment, stdin=pipe, stdout=pipe, stderr=log) as process:
            try:
                with relaying(relay, node, process.pid):
                    yield Counted(process)
                process.communicate(timeout=PATIENCE_SECONDS)
            except (BenchError, OSError, TimedOut) as error:
                log.seek(0)
                raise BenchError(f"the counted client failed: {error}\n{log.read()[-3000:]}") from None
            finally:
                process.kill()


def run_calls(names: Sequence[str], python: Sequence[str], environment: Mapping[str, str]) -> list[int]:
    """Run loads of `CALLS`, and return the number of commands in a run of each."""
    with _started(python, environment) as counted:
        counted.measure([partial(counted.tell, name) for name in names])
    return [CALLS[name].rounds * CALLS[name].depth for name in names]


def run_proxied(names: Sequence[str], python: Sequence[str], environment: Mapping[str, str]) -> list[int]:
    """Run loads of `PROXIED`, and return the number of commands in a run of each."""
    listen = f"127.0.0.1:{free_ports(1)[0]}"
    connect = partial(socket.create_connection, split_address(listen), PATIENCE_SECONDS)
    with _started(python, environment, listen) as counted, contextlib.ExitStack() as stack:
        wait_until(partial(answers, listen, "GET", KEY), PATIENCE_SECONDS, "the proxy")
        runs = []
        for name in names:
            clients = [stack.enter_context(connect()) for _ in range(PROXIED[name].clients)]
            runs.append(partial(counted.send, PROXIED[name], clients))
        counted.measure(runs)
    return [PROXIED[name].commands for name in names]
