"""A `Node` inside another program, as docs/embedding.md describes it."""

import asyncio
import gc
import subprocess
import sys
from pathlib import Path

import pytest
import uvloop

from balsadb import Node, ServeConfig, UsageError
from balsadb.server.config import SETTINGS, make_config
from balsadb.testing import free_ports
from balsadb.util.certs_directory import FILES
from operations_page import DOCS, Block, read
from server.lone_node import lone_node, redis

REQUIRED = {"id": "1", "data_dir": "data", "listen": "localhost:7001", "cluster": "1=a:8001,2=b:8001"}
FLAGS = REQUIRED | {
    "http_listen": "off",
    "cache_bytes": "64MiB",
    "election_timeout_ms": "900",
    "dial": "2=c:8001",
    "backup_dir": "backups",
    "backup_every": "30m",
    "master_names": "one,two",
    "cluster_enabled": "no",
    "insecure": "false",
    "unix_socket": "socket",
    "unix_socket_mode": "660",
    "read_leases": "YES",
    "maxmemory": "1gb,db1=100mb",
}


def test_values_mean_what_they_mean_on_the_command_line(tmp_path):
    for name in FILES.values():
        (tmp_path / name).touch()
    flags = FLAGS | {"certs": str(tmp_path)}
    fields = {one.field: flags[one.name] for one in SETTINGS.values() if one.name in flags}
    wanted = make_config(flags)
    assert wanted.tls_cert
    assert Node(ServeConfig(**fields)).config == wanted
    assert Node(wanted).config == wanted


@pytest.mark.parametrize(
    ("name", "value", "wanted"),
    [
        ("data_dir", Path("data"), "data"),
        ("read_leases", True, "yes"),
        ("dashboard_commands", False, "no"),
        ("maxmemory", 10**9, "1000000000"),
        ("cache_bytes", 1000, 1000),
        ("http_listen", "127.0.0.1:0", "127.0.0.1:0"),
    ],
)
def test_python_values_are_taken_too(name, value, wanted):
    assert getattr(Node(ServeConfig(**REQUIRED | {name: value})).config, name) == wanted


@pytest.mark.parametrize(
    ("name", "value", "said"), [("cache_bytes", "much", "not a size"), ("id", 3, "node 3")]
)
def test_a_wrong_value_is_refused_before_the_start(name, value, said):
    with pytest.raises(UsageError, match=said):
        Node(ServeConfig(**REQUIRED | {name: value}))


@pytest.mark.slow
def test_the_garbage_of_the_program_is_still_collected(tmp_path):
    async def play():
        before = (gc.get_threshold(), gc.get_freeze_count())
        async with lone_node(tmp_path) as node:
            assert await redis(node, b"SET a 1", b"FLUSHALL", b"SET a 1") == [b"+OK"] * 3
            assert gc.get_threshold() == before[0]
            assert gc.get_freeze_count() <= before[1]

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(play())


@pytest.mark.slow
@pytest.mark.extra
def test_the_example_counts_its_starts(tmp_path):
    (block,) = [part for part in read((DOCS / "embedding.md").read_text()) if isinstance(part, Block)]
    client, peer = free_ports(2)
    program = "\n".join(block.lines).replace(":7001", f":{client}").replace(":8001", f":{peer}")
    said = [subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path) for _ in range(2)]
    assert said == [b"1\n", b"2\n"]
