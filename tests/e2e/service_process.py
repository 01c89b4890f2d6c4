"""Runs `balsadb serve --shards`, and finds its nodes by its log."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import redis

from balsadb.testing import EXIT_WITH_STDIN
from balsadb.util.address import parse_address
from kit.waiting import wait_until


class Service:
    """The service of one machine."""

    def __init__(self, log: Path, flags: str, **environment: str) -> None:
        self._log = log
        self._flags = flags
        clean = {name: value for name, value in os.environ.items() if not name.startswith("BALSADB_")}
        self._environment = clean | {EXIT_WITH_STDIN: "1", **environment}
        self.process: subprocess.Popen | None = None

    def start(self, more: str = "") -> None:
        words = f"serve --log-format json {self._flags} {more}".split()
        with open(self._log, "wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-P", "-m", "balsadb", *words],
                stdin=subprocess.PIPE,
                stderr=log,
                env=self._environment,
                process_group=0,
            )

    def wait(self) -> int:
        """Return the exit status."""
        with contextlib.closing(self.process.stdin):
            return self.process.wait(60)

    def stop(self) -> int:
        self.process.terminate()
        return self.wait()

    def close(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.wait()

    def events(self, event: str, shard: str | None) -> list[dict]:
        """Return the lines of a kind since the last start."""
        lines = map(json.loads, self._log.read_text().split("\n")[:-1])
        return [line for line in lines if line["event"] == event and line.get("shard") == shard]

    def await_event(self, event: str, shard: str | None, count: int = 1) -> dict:
        wait_until(lambda: len(self.events(event, shard)) >= count, 90, f"{event} of {shard} in {self._log}")
        return self.events(event, shard)[-1]

    def pid(self, shard: str) -> int:
        return self.await_event("node-started", shard)["pid"]

    def address(self, shard: str) -> str:
        return self.await_event("node-started", shard)["listen"]

    def call(self, shard: str, *words: object, db: int = 0):
        host, port = parse_address(self.address(shard))
        password = self._environment.get("BALSADB_PASSWORD")
        with redis.Redis(host, port, db, password, socket_timeout=20, protocol=2) as client:
            return client.execute_command(*words)

    def status(self, shard: str) -> dict:
        """Return a node's RAFT STATUS; empty if it does not answer."""
        with contextlib.suppress(redis.RedisError):
            reply = self.call(shard, "RAFT", "STATUS")
            return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}
        return {}

    def await_ready(self, *shards: str) -> None:
        wait_until(lambda: all(self.status(one).get("ready") for one in shards), 90, f"{shards} serve")
