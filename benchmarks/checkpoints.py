"""How many of LangGraph's checkpoints three nodes store in a second.

The checkpointer takes more CPU time than the nodes, so its commands for one checkpoint are recorded, and
plain clients repeat them with other ids.
"""

from __future__ import annotations

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Any

import hiredis
import redis
from langgraph.checkpoint.base import empty_checkpoint
from langgraph.checkpoint.redis import RedisSaver

from harness import BenchError, cpu_seconds, split_address
from restarted import RestartedCluster
from tables import Runs

CLIENTS = 32
SECONDS = 3.0
_THREAD = b"thread-of-the-record"


def record(address: str) -> tuple[list[tuple[bytes, int]], bytes]:
    """Return the round trips for a checkpoint of 1 KB, each with its number of commands, and its id."""
    sent: list[bytes] = []

    class Recording(redis.Connection):
        def send_packed_command(self, command: Any, check_health: bool = True) -> None:
            sent.append(b"".join(command))
            super().send_packed_command(command, check_health)  # type: ignore[no-untyped-call]

    pool = redis.ConnectionPool.from_url(f"redis://{address}", connection_class=Recording)
    saver, checkpoint = RedisSaver(redis_client=redis.Redis(connection_pool=pool)), empty_checkpoint()
    saver.setup()
    checkpoint["channel_values"] = {"messages": os.urandom(512).hex()}
    sent.clear()
    config = {"configurable": {"thread_id": _THREAD.decode(), "checkpoint_ns": ""}}
    saver.put(config, checkpoint, {"source": "loop", "step": 1}, {})
    pool.disconnect()
    trips = []
    for data in sent:
        (reader := hiredis.Reader()).feed(data)
        trips.append((data, sum(1 for _ in iter(reader.gets, False))))
    return trips, checkpoint["id"].encode()


def repeat(address: str, trips: list[tuple[bytes, int]], id: bytes) -> int:
    """Store the checkpoints of one new thread for `SECONDS`, and return their number."""
    thread, end, reader = (
        os.urandom(len(_THREAD) // 2).hex().encode(),
        time.monotonic() + SECONDS,
        hiredis.Reader(),
    )
    with socket.create_connection(split_address(address), 30) as connection:
        for done in count():
            if time.monotonic() > end:
                break
            for data, commands in trips:
                connection.sendall(data.replace(_THREAD, thread).replace(id, b"%0*d" % (len(id), done)))
                for _ in range(commands):
                    while (reply := reader.gets()) is False:
                        reader.feed(connection.recv(1 << 16) or b"-closed\r\n")
                    if isinstance(reply, Exception):
                        raise BenchError(f"{address}: {reply}")
    return done


def checkpoint_rates(runs: int) -> Runs:
    """Return the rate, and the CPU time of the leader."""
    results: Runs = {}
    with RestartedCluster(nodes=3) as cluster, ThreadPoolExecutor(CLIENTS) as pool:
        leader = cluster.nodes[cluster.wait_leader()]
        trips, id = record(leader.client_address)
        for _ in range(runs):
            before, began = cpu_seconds(leader.pid or 0), time.monotonic()
            done = sum(pool.map(lambda _: repeat(leader.client_address, trips, id), range(CLIENTS)))
            row, spent = f"LangGraph, {CLIENTS} clients", cpu_seconds(leader.pid or 0) - before
            results.setdefault((row, "checkpoints of 1 KB a second"), []).append(
                done / (time.monotonic() - began)
            )
            results.setdefault((row, "CPU of the leader, µs each"), []).append(1e6 * spent / done)
    return results
