"""Nodes of a release and of this version run random commands in one cluster, and stay equal."""

from __future__ import annotations

import random
from contextlib import ExitStack, closing

import pytest

from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import lookup
from balsadb.sim.commands import CommandGenerator
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, serve_of, sources
from e2e.load import Connection

PIPELINE = 20


def draw(generator: CommandGenerator, rng: random.Random) -> list[list[bytes]]:
    """Return a pipeline of commands, scripts and transactions, none of which blocks."""
    commands = []
    while len(commands) < PIPELINE:
        argv = generator.call()
        command = lookup(argv[0])
        if command is None or command.waits or command.kind not in (Kind.READ, Kind.WRITE):
            continue
        if b"no_multi" not in command.flags:
            wrapped = [generator.in_script(argv)], [[b"MULTI"], argv, argv, [b"EXEC"]]
            commands += rng.choice(([argv], [argv], *wrapped))
    return commands + [argv for argv in generator.remedies() if lookup(argv[0])]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "pipelines"),
    [
        pytest.param(LAST, 60, marks=[pytest.mark.oracle, pytest.mark.extra]),
        pytest.param(LAST, 1_500, marks=pytest.mark.long),
    ],
)
def test_their_checksums_and_digests_are_equal(version, pipelines, tmp_path, tmp_path_factory):
    release = sources(version, tmp_path_factory.mktemp("release"))
    with ExitStack() as stack:
        older = stack.enter_context(LocalCluster(directory=tmp_path, command=serve_of(release)))
        newer = stack.enter_context(closing(LocalCluster(directory=tmp_path)))
        older.stop(3)
        newer.start(3)
        newer.wait_ready()
        nodes = [stack.enter_context(closing(Connection(address, 60))) for address in older.servers]
        rng = random.Random(pipelines)
        for number in range(pipelines):
            if number % 30 == 0:  # each generator favours other types
                generator = CommandGenerator(rng, (0,))
                nodes[2].call(b"CONFIG", b"SET", b"maxmemory", rng.choice((b"0", b"1gb")))
            rng.choice(nodes).pipeline(draw(generator, rng))
        index, digest = nodes[2].call(b"RAFT", b"DIGEST")  # which includes the running checksum
        assert nodes[2].call(b"DBSIZE") > 0
        for node in nodes:
            assert node.call(b"RAFT", b"DIGEST", b"%d" % index) == [index, digest]
            words = node.call(b"RAFT", b"STATUS")
            status = dict(zip(words[::2], words[1::2], strict=True))
            assert not any(status[name] for name in (b"diverged_index", b"disputed_index", b"repairs"))
