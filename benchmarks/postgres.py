"""One PostgreSQL server with its default durability, as a peer for documents, text and vectors."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import psycopg

from harness import BenchError, Server, cpu_seconds, free_ports, memory_mib, run_output
from kit.waiting import wait_until


def programs_in(folder: Path | None) -> Path:
    """Return the folder of PostgreSQL's programs; by default Debian's newest."""
    found = [folder] if folder else sorted(Path("/usr/lib/postgresql").glob("*/bin"))
    if not found or not (found[-1] / "initdb").exists():
        raise BenchError("PostgreSQL is not installed; it comes with Debian's package postgresql")
    return found[-1].absolute()


class Postgres:
    """A server on a free loopback port."""

    def __init__(self, programs: Path, directory: Path, settings: Mapping[str, str]) -> None:
        self.directory = directory
        user = []
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            shutil.chown(directory, "nobody")
            user = ["setpriv", "--reuid=nobody", "--clear-groups", "--pdeathsig=KILL"]
        data, [self._port] = str(directory / "data"), free_ports(1)
        initdb = [*user, str(programs / "initdb"), "-D", data, "-U", "bench", "-A", "trust", "--locale=C"]
        subprocess.run([*initdb, "--encoding=UTF8"], cwd=directory, check=True, stdout=subprocess.DEVNULL)
        every = {
            "port": self._port,
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": "",
            **settings,
        }
        flags = [f"--{name}={value}" for name, value in every.items()]
        self.version = run_output([str(programs / "postgres"), "--version"], 10).split()[2]
        self.server = Server(
            "PostgreSQL", [*user, str(programs / "postgres"), "-D", data, *flags], directory / "run"
        )

    def connect(self) -> Any:
        """Return a connection on which each statement is a transaction, once the server takes one."""
        found = []

        def is_up() -> bool:
            self.server.check()
            with contextlib.suppress(psycopg.OperationalError):
                found.append(
                    psycopg.connect(
                        f"host=127.0.0.1 port={self._port} user=bench dbname=postgres", autocommit=True
                    )
                )
            return bool(found)

        wait_until(is_up, 600, "PostgreSQL to start")
        return found[0]

    def _end(self, number: signal.Signals) -> None:
        self.server.signal(number)
        if self.server.process is not None:
            self.server.process.wait()

    def crash(self) -> None:
        """End all its processes without a checkpoint."""
        self._end(signal.SIGQUIT)

    def restart(self) -> None:
        """Shut it down cleanly, and start it again."""
        self._end(signal.SIGINT)
        self.server.start()

    def _total(self, of_process: Callable[[int], float]) -> float:
        pid = self.server.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        total = 0.0
        for one in [pid, *map(int, children)]:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # its connection has ended
                total += of_process(one)
        return total

    def memory_mib(self) -> float:
        """Return the memory of all its processes."""
        return self._total(memory_mib)

    def cpu_seconds(self) -> float:
        """Return the CPU time of all its processes, also of those that have ended."""
        fields = Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(")")[2].split()
        ended = sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")  # cutime and cstime
        return ended + self._total(cpu_seconds)


@contextlib.contextmanager
def running(programs: Path, **settings: str) -> Iterator[Postgres]:
    """Run an empty server."""
    with tempfile.TemporaryDirectory(prefix="balsadb-postgres-") as directory:
        postgres = Postgres(programs, Path(directory), settings)
        postgres.server.start()
        try:
            yield postgres
        finally:
            postgres.crash()
