"""Faults during the import of a file and during an export.

After each, either all data is there, or the status is not 0 and the message says what is missing and how to
go on. That is then done, and brings all data.
"""

import gzip
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from balsadb.errors import DataError, UsageError
from balsadb.migration.files.decompression import zstd
from e2e.migration.made_files import (
    FUNCTION,
    LIBRARY,
    PATIENCE_SECONDS,
    aof,
    appendonlydir,
    aux,
    export,
    import_bytes,
    import_path,
    rdb,
    text,
)
from e2e.migration.migrating import url_without

DATA = {f"key{number:02}": b"%0500d" % number for number in range(20)}
WHOLE = rdb(FUNCTION, *(text(name, value) for name, value in DATA.items()))
LOG = aof(
    [b"FUNCTION", b"LOAD", LIBRARY], *([b"APPEND", name.encode(), value] for name, value in DATA.items())
)
ADVICE = re.compile(
    "Nothing was imported.*run the same command again|incomplete: .* keys .*--continue"
    "|not copied: .*--continue|was not written.*export again|not exported: .*export again",
    re.DOTALL,
)


class Fault(NamedTuple):
    node: int = 0
    """A signal for the node."""
    command: int = 0
    """One for the command."""
    file_bytes: int = -1
    permissions: str = ""


FAULTS = {
    "the node is killed": Fault(node=signal.SIGKILL),
    "the node is frozen": Fault(node=signal.SIGSTOP),
    "the disk is full": Fault(file_bytes=100),
    "Ctrl-C": Fault(command=signal.SIGINT),
    "SIGTERM": Fault(command=signal.SIGTERM),
    "SIGKILL": Fault(command=signal.SIGKILL),
    "some keys are refused": Fault(permissions="resetkeys ~key0*"),
    "functions are refused": Fault(permissions="-function"),
    "deadlines are refused": Fault(permissions="-pexpiretime -time"),
}
STEPS = {"rdb": 4, "aof": 4, "export": 3}
"""The steps of each command that get a fault."""
SHORT = {
    ("rdb", "the node is killed", 3),
    ("rdb", "some keys are refused", 1),
    ("aof", "the node is frozen", 4),
    ("aof", "the disk is full", 1),
    ("aof", "SIGTERM", 3),
    ("aof", "SIGKILL", 3),
    ("export", "the node is frozen", 1),
    ("export", "the disk is full", 3),
    ("export", "SIGTERM", 2),
    ("export", "SIGKILL", 3),
    ("export", "some keys are refused", 1),
}
"""The rows that CI tries."""
ROWS = [
    pytest.param(kind, name, step, marks=() if (kind, name, step) in SHORT else pytest.mark.long)
    for kind, steps in STEPS.items()
    for name, fault in FAULTS.items()
    for step in range(1, 2 if fault.permissions else steps + 1)
]


def has_everything(client):
    return client.mget(*DATA) == list(DATA.values()) and len(client.function_list()) == 1


def run_with(fault, step, cluster, client, directory, *words):
    node = cluster.nodes[1]
    servers = url_without(client, *fault.permissions.split()) if fault.permissions else cluster.servers[0]
    numbers = step, node.pid if fault.node else 0, int(fault.node or fault.command), fault.file_bytes
    program = [sys.executable, "-P", Path(__file__).with_name("faulty_command.py"), *map(str, numbers)]
    try:
        return subprocess.run(
            [*program, *words, "--servers", servers],
            env={**os.environ, "TMPDIR": str(directory)},
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a background job ignores it
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )
    finally:
        if fault.node:
            cluster.kill(1)
            cluster.start(1)
            cluster.wait_ready()
            client.connection_pool.disconnect()


@pytest.mark.parametrize(("kind", "name", "step"), ROWS)
def test_a_fault_loses_nothing_silently(cluster, new, tmp_path, monkeypatch, kind, name, step):
    fault, path, work = FAULTS[name], tmp_path / "file", tmp_path / "work"
    work.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(work))
    if kind == "export":
        assert import_bytes(cluster, tmp_path, WHOLE)
        path = work / "dump.rdb"
    else:
        path.write_bytes(WHOLE if kind == "rdb" else LOG)
    done = run_with(fault, step, cluster, new, work, "export" if kind == "export" else "import", path)
    assert "FAULT" in done.stdout
    assert "unexpected" not in done.stderr
    if done.returncode == -signal.SIGKILL:
        assert not any(left.is_file() and left.read_bytes().startswith(b"REDIS") for left in work.iterdir())
    elif done.returncode:
        assert ADVICE.search(done.stderr), done.stderr
        assert os.listdir(work) == (["dump.rdb"] if "not exported" in done.stderr else [])
    if kind == "export":
        if done.returncode:
            path.unlink(missing_ok=True)
            assert export(cluster, path)
        new.flushall()
        new.function_flush()
    if done.returncode or kind == "export":
        assert import_path(cluster, path, resume=True)
    assert has_everything(new)
    assert os.listdir(work) == (["dump.rdb"] if kind == "export" else [])


# ---------------------------------------------------------------- damaged files

SMALL = rdb(aux(b"aof-preamble", b"0"), text("a", b"hello"), text("b", b"world"))
PREAMBLE = rdb(aux(b"aof-preamble", b"1"), text("a", b"hello"))
COMMANDS = aof("MULTI", "SET b wor", "APPEND b ld", "EXEC")


def cut(data, start=0):
    return [data[:end] for end in range(start, len(data))]


def changed(data, end=None):
    places = range(end or len(data))
    return [data[:at] + bytes([data[at] ^ bits]) + data[at + 1 :] for at in places for bits in (0x01, 0x80)]


def check(cluster, client, capsys, path):
    """Import a damaged file: all data comes, or nothing with an error, or some with a warning."""
    try:
        is_whole = import_path(cluster, path)
    except DataError, UsageError:
        assert client.dbsize() == 0
        return
    said = capsys.readouterr().err
    assert client.mget("a", "b") == [b"hello", b"world"] if is_whole else ADVICE.search(said)
    client.flushall()


@pytest.mark.parametrize(
    "variants",
    [
        pytest.param(cut(SMALL) + changed(SMALL), id="rdb"),
        pytest.param(cut(packed := gzip.compress(SMALL, mtime=0)) + changed(packed), id="gzip"),
        pytest.param(cut(packed := zstd.compress(SMALL)) + changed(packed), id="zstd"),
        # Commands have no checksum, and a cut before the first one leaves a whole file.
        pytest.param(cut(PREAMBLE) + changed(PREAMBLE + COMMANDS, len(PREAMBLE) + 4), id="preamble"),
        pytest.param(cut(PREAMBLE + COMMANDS, len(PREAMBLE) + 1), id="commands"),
    ],
)
def test_a_file_that_is_cut_or_changed_at_any_place(cluster, new, tmp_path, capsys, variants):
    for data in variants:
        (tmp_path / "file").write_bytes(data)
        check(cluster, new, capsys, tmp_path / "file")


@pytest.mark.parametrize(("name", "start"), [("manifest", 0), ("2.base.rdb", 0), ("2.incr.aof", 1)])
def test_a_file_of_a_directory_that_is_cut_at_any_place(cluster, new, tmp_path, capsys, name, start):
    directory = appendonlydir(tmp_path, PREAMBLE, aof("SET b wor"), aof("APPEND b ld"))
    path = directory / f"appendonly.aof.{name}"
    for data in cut(path.read_bytes(), start):
        path.write_bytes(data)
        check(cluster, new, capsys, directory)
