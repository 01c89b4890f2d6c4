"""A pytest plugin for redis-py's suite: pools for the server under test get `balsadb.redis` connections."""

import functools
import os
import random
import sys
from pathlib import Path

import redis
import redis.asyncio
import suite_network

sys.path.append(str(Path(__file__).resolve().parents[3] / "src"))

import balsadb.redis
import balsadb.redis.asyncio

PORT = int(os.environ["SUITE_PORT"])


def pytest_addoption(parser):
    parser.addoption("--nodes", help="the ports of the cluster, separated by commas")
    parser.addoption("--breaks", type=float, help="the share of requests after which the socket breaks")


def pytest_configure(config):
    ports = [int(port) for port in config.getoption("--nodes").split(",")]
    suite_network.NODE_PORTS.update(ports)
    servers = ",".join(f"127.0.0.1:{port}" for port in ports)
    for theirs, ours in (redis, balsadb.redis), (redis.asyncio, balsadb.redis.asyncio):
        _replace_connections(theirs, ours.Connection, servers)
        _break_sockets(ours.Connection, config.getoption("--breaks"))


def _replace_connections(module, kind, servers):
    begin = module.ConnectionPool.__init__

    @functools.wraps(begin)
    def begin_with_ours(pool, *args, **named):
        begin(pool, *args, **named)
        port = pool.connection_kwargs.get("port")
        if pool.connection_class is module.Connection and port == PORT and not getattr(pool, "cache", None):
            pool.connection_class = kind
            pool.connection_kwargs["host"] = servers

    module.ConnectionPool.__init__ = begin_with_ours


def _break_sockets(kind, share):
    """Lose some replies. Most tests are too short to meet a change of leader."""
    write, dice = kind._write, random.Random(0)

    def write_and_break(connection, data, seconds):
        count = write(connection, data, seconds)
        if b"ONCE" in bytes(data[:4096]) and dice.random() < share:
            connection._shut_down()
        return count

    kind._write = write_and_break
