"""At every step of `backup` and `restore` the node, the disk or the bucket fails, hangs or lies, or the
command gets a signal. Either all data is there, or the status is not 0 and the message says how to go on.

A run without a fault counts the steps: the pieces that the node sends, the calls to the bucket, and each
mkdir, rename and sync. After a failure the command is run again, and must succeed and leave nothing behind.
"""

from __future__ import annotations

import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
from concurrent.futures import Future
from contextlib import ExitStack, closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).parent.parent / "storage"))
from state_kit import NodeDirectory, make_state, membership, metadata, start

import fake_bucket
from balsadb.errors import UsageError
from balsadb.kv.store.records import decode_record
from balsadb.raft.types import HardState
from balsadb.storage.backup.file import BackupReader, write_backup
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.state.transfer import Outgoing
from balsadb.wire.frame import encode_transfer
from balsadb.wire.transfer import CHUNK_BYTES_MAX
from s3_server import variables_for

pytestmark = pytest.mark.extra

RECORDS = {b"key:%03d" % number: random.Random(number).randbytes(3000) for number in range(100)}
"""Two blocks of a backup, and two parts."""
SIGNALS = ("SIGTERM", "SIGKILL")
FAULTS = {
    "node": ("503", "cut", "hang", "lie", "short", *SIGNALS),
    "disk": ("EIO", "ENOSPC", "hang", "lie", "SIGHUP", *SIGNALS),
    "bucket": ("503 once", "cut once", "503", "403", "cut", "hang", "lie", "short", *SIGNALS),
}
"""A fault of the bucket lasts from its step on, unless it comes once."""
PARTS = {
    "backup to a file": ("node", "disk"),
    "backup to a bucket": ("node", "disk", "bucket"),
    "restore of a directory": ("disk",),
    "restore of a bucket": ("disk", "bucket"),
    "restore of a node": ("disk",),
}
TABLE = [(what, part, fault) for what, parts in PARTS.items() for part in parts for fault in FAULTS[part]]
STATUSES = {"SIGTERM": 143, "SIGHUP": 129, "SIGKILL": -signal.SIGKILL}
HOW_TO_GO_ON = re.compile(
    r"(No backup was made|Nothing was restored); run it again|no other is taken unless you name it"
    r"|after the work was done|The work is done, but"
)
CLUSTER, BUCKET = "1=a:1", "s3://backups"
_STEPS: dict[tuple[str, str], range] = {}


class Node(BaseHTTPRequestHandler):
    """The HTTP port of a node; each frame of its state is a step."""

    def do_POST(self):
        world, release = self.server.world, self.server.world.release
        with suppress(ConnectionError):
            for number, frame in enumerate(world.frames):
                fault = world.step("node")
                if not number:
                    self.send_response(503 if fault == "503" else 200)
                    self.end_headers()
                if fault == "hang":
                    release.wait(60)
                if fault in ("503", "hang"):
                    return
                half = len(frame) // 2
                lie = frame[:half] + bytes([frame[half] ^ 1]) + frame[half + 1 :]
                self.wfile.write({"cut": frame[:half], "lie": lie, "short": b""}.get(fault, frame))
                if fault == "cut":
                    return

    def log_message(self, *_):
        pass


@contextmanager
def serving(world):
    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        server.world, server.daemon_threads = world, False
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture(scope="module")
def commands():
    line = [sys.executable, str(Path(__file__).with_name("faulty_commands.py"))]
    variables = {
        name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "BALSADB_"))
    }
    variables |= variables_for("http://127.0.0.1:1")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(line, env=variables, **pipes) as process:
        yield process


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A stopped node, the frames of its state, its backup, and an older one that lacks a key."""
    path = tmp_path_factory.mktemp("sources")
    (path / "backups").mkdir()
    for name, records, index in (("older", dict([*RECORDS.items()][1:]), 8), ("newest", RECORDS, 9)):
        make_state(path / name, records, metadata(len(records), index))
        with closing(StateStore(str(path / name))) as store:
            write_backup(f"{path}/backups/{name}.balsa", store, index * 1000)
            copy = Outgoing.make(store, f"{path}/copy")
    chunks = [
        copy.chunk(number, offset)
        for number, file in enumerate(copy.offer.files)
        for offset in range(0, file.length or 1, CHUNK_BYTES_MAX)
    ]
    node = NodeDirectory(path / "node")
    node.write(*(membership(index, 4) for index in range(1, 10)), state=HardState(4, 1, 9))
    node.state(RECORDS, metadata(len(RECORDS)))
    return path, [encode_transfer(frame) for frame in (copy.offer, *chunks)]


class World:
    """All that one command meets."""

    def __init__(self, what, commands, sources, path):
        self.what, self.commands, self.path = what, commands, path
        self.sources, self.frames = sources
        self.target, self.temporary = path / "disk" / "target", path / "disk" / "temporary"
        self.in_bucket = "bucket" in what
        self.lock = threading.Lock()

    def reset(self):
        shutil.rmtree(self.path / "disk", ignore_errors=True)
        self.target.mkdir(parents=True)
        self.temporary.mkdir()
        self.objects = {file.name: file.read_bytes() for file in (self.sources / "backups").iterdir()}
        self.uploads = {}

    def step(self, part):
        """Count a step; return what goes wrong at it."""
        with self.lock:
            if part != self.part:
                return None
            self.steps += 1
            lasts = part == "bucket" and not self.fault.endswith(" once") and self.fault not in SIGNALS
            if not (self.steps == self.at or (lasts and self.steps > self.at > 0)):
                return None
        if self.fault in SIGNALS:
            os.kill(self.process.result(), getattr(signal, self.fault))
            return "hang"
        return self.fault.removesuffix(" once")

    def run(self, part, fault="", at=0):
        """Run the command with a fault at a step; return its status and what it said.

        Each run has its own servers, so that no late request of one reaches the next.
        """
        self.part, self.fault, self.at, self.steps = part, fault, at, 0
        self.process, self.release = Future(), threading.Event()
        log, variables = self.path / "steps", {"TMPDIR": str(self.temporary)}
        log.write_text("")
        with ExitStack() as stack:
            address = stack.enter_context(serving(self))
            if self.in_bucket:
                bucket = stack.enter_context(fake_bucket.serving())
                bucket.objects, bucket.uploads = self.objects, self.uploads
                bucket.fault = lambda call, key: self.step("bucket")
                variables |= bucket.variables
            stack.callback(self.release.set)
            order = {
                "words": [*map(str, self.words(address)), "--timeout", "0.2" if fault == "hang" else "60"],
                "variables": variables,
                "output": str(self.path / "said"),
                "disk": [fault, at if part == "disk" else 0, str(log), str(self.path / "disk")],
            }
            print(json.dumps(order), file=self.commands.stdin, flush=True)
            self.process.set_result(int(self.commands.stdout.readline()))
            status = int(self.commands.stdout.readline())
        if part == "disk":
            self.steps = len(log.read_text().split())
        return status, (self.path / "said").read_text()

    def words(self, address):
        if self.what.startswith("backup"):
            return ["backup", f"{BUCKET if self.in_bucket else self.target}/new.balsa", "--from", address]
        source = BUCKET if self.in_bucket else self.sources / ("node" if "node" in self.what else "backups")
        force = ["--force"] if self.what == "restore of a node" else []  # it is one node of several
        return ["restore", source, *force, "--id", 1, "--cluster", CLUSTER, "--data-dir", self.target]

    def result(self):
        """Return the records of the backup, or of the node; None when nothing passes for one."""
        if self.what.startswith("restore"):
            return self.restored()
        path = self.target / "new.balsa"
        if "new.balsa" in self.objects:
            (path := self.path / "downloaded").write_bytes(self.objects["new.balsa"])
        if not path.exists():
            return None
        with open(path, "rb") as file:
            blocks = BackupReader(file, str(path)).blocks()
            return {key[1:]: decode_record(record)[0] for pairs in blocks for key, record in pairs}

    def restored(self):
        if not (self.target / "META").exists():
            if self.leftovers(self.target):
                with pytest.raises(UsageError, match="has not finished"):
                    start(self.target, 1, CLUSTER)
            return None
        start(self.target, 1, CLUSTER)
        path = StateDirectory(OsFiles(), f"{self.target}/group-0/state").current().path
        with closing(StateStore(path, read_only=True)) as store:
            return {key: record[0] for key, record in store.sorted_items()}

    def leftovers(self, *directories):
        names = {name for directory in directories for name in os.listdir(directory)}
        result = {"META", "group-0"} if "META" in names else set()
        return names - result - {"LOCK", "new.balsa"}

    def is_tidy(self):
        return not self.leftovers(self.target, self.temporary) and not self.uploads


def check(world, part, fault, at):
    """The same for every row and step."""
    world.reset()
    status, said = world.run(part, fault, at)
    story = f"step {at}, status {status}: {said}"
    assert world.steps >= at or fault == "hang", story  # a busy machine may seem to hang earlier
    result = world.result()
    assert result in (RECORDS, None), story
    if fault in STATUSES:
        assert status == STATUSES[fault], story
    elif status:
        assert status == 1, story
        assert result is None or fault == "hang" or "may be there unverified" in said, story
    else:
        assert result == RECORDS, story
    if status and fault != "SIGKILL":
        assert HOW_TO_GO_ON.search(said) or "The backup is made, but" in said, story
    if fault not in ("lie", "short"):
        assert "damaged" not in said, story
    if fault not in ("SIGKILL", "hang") and (part != "bucket" or fault == "SIGTERM"):
        assert world.is_tidy(), story
    if result is None:
        assert world.run(part)[0] == 0, story
        assert world.result() == RECORDS, story
        assert world.is_tidy(), story
    return status


def prepare(what, part, commands, sources, path):
    """Return a world, and the steps of one of its parts."""
    world = World(what, commands, sources, path)
    if (what, part) not in _STEPS:
        world.reset()
        status, said = world.run(part)
        assert (status, world.result()) == (0, RECORDS), said
        _STEPS[what, part] = range(1, world.steps + 1)
    return world, _STEPS[what, part]


@pytest.mark.slow
@pytest.mark.parametrize("row", TABLE[::3], ids="-".join)
def test_a_fault_at_one_step_loses_nothing_silently(row, commands, sources, tmp_path):
    what, part, fault = row
    world, steps = prepare(what, part, commands, sources, tmp_path)
    check(world, part, fault, steps[-1 - TABLE.index(row) // 3 % len(steps)])


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("row", TABLE, ids="-".join)
def test_a_fault_at_any_step_loses_nothing_silently(row, commands, sources, tmp_path):
    what, part, fault = row
    world, steps = prepare(what, part, commands, sources, tmp_path)
    statuses = [check(world, part, fault, at) for at in steps]
    if fault.endswith(" once"):
        # All is retried; only when the answer to the completion is lost, the upload is gone at the retry.
        assert sum(map(bool, statuses)) == (row == ("backup to a bucket", "bucket", "cut once"))
    else:
        assert any(statuses)
