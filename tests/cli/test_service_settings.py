"""The settings and ports that `balsadb serve --shards` gives its nodes."""

from __future__ import annotations

import asyncio
import os

import pytest
from msgspec.structs import replace

from balsadb.errors import UsageError
from balsadb.raft.types import Member
from balsadb.server.config import make_config
from balsadb.server.node import Node
from balsadb.service import configs, ports
from balsadb.service.addresses import Layout
from balsadb.service.supervisor import supervise
from balsadb.storage.directory.service import Offsets, read_offsets
from balsadb.testing import free_ports

MIB = 2**20


def service(shards: object = "b,c,d", **more):
    return make_config({"name": "db1", "peers": "db1,db2", "data_dir": "/data", "shards": shards, **more})


def node(host: str, client: int, peer: int = 0) -> Member:
    return Member(1, f"{host}:{peer or client + 1000}", f"{host}:{client}")


def layout(is_current: bool = True, **shards: list[Member]) -> Layout:
    return Layout({"home": [node("db1", 7001), node("db2", 7001)], **shards}, is_current)


def steps(**offsets: int) -> dict[str, Offsets]:
    return {name: Offsets(step, step) for name, step in offsets.items()}


CHOICES = {
    "any order": (["d", "b", "c"], {}, layout(), steps(b=1, c=2, d=3)),
    "added in the middle": ("b,c,d", steps(b=1, d=2), layout(), steps(b=1, c=3, d=2)),
    "after a dropped name": ("c", steps(b=1), layout(), steps(c=2)),
    "as on other machines": ("b,d", {}, layout(d=[node("db2", 7002)]), steps(b=2, d=1)),
    "unless those are taken": ("b,d", steps(b=1), layout(d=[node("db2", 7002)]), steps(b=1, d=2)),
    "lost disk": ("b", {}, layout(b=[node("db2", 7002), node("db1", 7005, 8009)]), {"b": Offsets(4, 8)}),
    "beside another service": ("b", {}, layout(cache=[node("db1", 7002)]), steps(b=2)),
    "home has no leader": ("b,c", {}, layout(False, c=[node("db1", 7002)]), steps(c=1)),
    "given": ("b,c=7002", {}, layout(), steps(b=2, c=1)),
    "given later": ("b=7011", steps(b=1), layout(), {"b": Offsets(10, 1)}),
    "two services on a host": (
        "b",
        {},
        layout(home=[node("db1", 7011), node("db1", 7001)], b=[node("db1", 7013), node("db1", 7002)]),
        steps(b=1),
    ),
}


@pytest.mark.parametrize(("names", "recorded", "cluster", "chosen"), CHOICES.values(), ids=CHOICES)
def test_the_choice_of_ports(names, recorded, cluster, chosen):
    assert ports.choose(service(names), recorded, cluster) == chosen


def test_no_port_is_used_twice():
    close = service("b,c", peer_listen="db1:7002", http_listen="db1:7003")
    assert ports.choose(close, {}, layout(home=[])) == steps(b=3, c=6)
    assert ports.find_clash(close, "b", steps(b=2)) == "port 7003 belongs to the shard home"
    assert ports.find_clash(close, "b", steps(b=60_000)) == "there is no port 67001"


def test_each_node_has_its_own_addresses_and_share():
    whole = service(
        advertise="outside:17001",
        http_listen="0.0.0.0:9001",
        sentinel_listen="0.0.0.0:26379",
        unix_socket="/run/socket",
        backup_dir="/backups",
        skip_entry=7,
        repair_shard="c",
    )
    home = configs.of_home(whole)
    shard = configs.of_shard(whole, "c", Offsets(2, 5))
    assert (shard.listen, shard.advertise, shard.peer_address) == (
        "0.0.0.0:7003",
        "outside:17003",
        "db1:8006",
    )
    assert (shard.http_listen, shard.sentinel_listen) == ("0.0.0.0:9003", "0.0.0.0:26381")
    assert (shard.data_dir, shard.unix_socket) == ("/data/shards/c", "/run/socket.c")
    assert [(one.backup_dir, one.skip_entry) for one in (home, shard)] == [("/backups", 0), (None, 7)]
    assert {(one.fixed_cache_bytes, one.vector_cache_bytes) for one in (home, shard)} == {
        (64 * MIB, 256 * MIB)
    }
    assert home.cache_bytes == 0
    assert configs.of_home(replace(whole, cache_bytes=256 * MIB)).cache_bytes == 64 * MIB


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"shards": "b,b"}, "names b twice"),
        ({"shards": "b,home"}, "is not 'home'"),
        ({"shards": "../b"}, "lower-case letters"),
        ({"shards": "b=70000"}, "not a number from 1 to"),
        ({"shards": "4"}, "takes names"),
        ({"shards": 4}, "takes the names"),
        ({"shard": "b", "join": "db1:7001"}, "give one of them"),
        ({"trust_node": 2}, "--repair-shard home"),
        ({"memory_bytes": "256MiB"}, "at least 512MiB"),
    ],
)
def test_settings_that_a_service_refuses(settings, message):
    with pytest.raises(UsageError, match=message):
        service(**settings)


def test_a_secret_from_a_pipe_is_refused_before_it_is_read(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(UsageError, match="name a regular file"):
        supervise(service(data_dir=str(tmp_path), password_file=str(tmp_path / "pipe"), insecure=True))


def test_a_damaged_record_of_the_ports_is_reported(tmp_path):
    (tmp_path / "shards").mkdir()
    (tmp_path / "shards/PORTS").write_text('{"b": 1')
    with pytest.raises(UsageError, match="PORTS is damaged"):
        read_offsets(str(tmp_path))


def test_an_embedded_node_does_not_ignore_the_setting(tmp_path):
    client, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    given = {"id": 1, "cluster": f"1={peer}", "listen": client, "data_dir": str(tmp_path), "shards": "b"}
    with pytest.raises(UsageError, match="only balsadb serve runs --shards"):
        asyncio.run(Node(make_config(given)).__aenter__())


def test_a_single_machine_founds_no_new_home_beside_the_data_of_a_shard(tmp_path):
    (tmp_path / "shards/b").mkdir(parents=True)
    (tmp_path / "shards/b/META").touch()
    with pytest.raises(UsageError, match="but not that of home"):
        supervise(service("b", name="localhost", peers="localhost", insecure=True, data_dir=str(tmp_path)))
