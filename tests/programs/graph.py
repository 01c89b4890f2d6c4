"""Run LangGraph graphs through the proxy, and kill the leader again and again.

    python tests/programs/graph.py

Each graph stops after every step, and a new checkpointer must find where to go on. The exit status is 1 if a
step is lost or repeated, or a graph sees an error.
"""

from __future__ import annotations

import argparse
import operator
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph

GRAPHS = 3


class Count(TypedDict):
    steps: Annotated[list[int], operator.add]


def run_graph(url: str, name: str, stop: threading.Event) -> int:
    """Take steps until told to stop, and return how many."""
    ran: list[int] = []

    def step(state: Count) -> Count:
        ran.append(len(state["steps"]))
        return {"steps": ran[-1:]}

    builder = StateGraph(Count).add_node("step", step).add_edge(START, "step").add_edge("step", "step")
    config, start = {"configurable": {"thread_id": name}}, {"steps": []}
    while not stop.is_set():
        with RedisSaver.from_conn_string(url) as saver:
            saver.setup()
            graph = builder.compile(checkpointer=saver, interrupt_after=["step"])
            graph.invoke(None if ran else start, config, durability="sync")
            # The saver's pointer to the latest checkpoint is a plain key, whereas the history is a search.
            [newest] = graph.get_state_history(config, limit=1)
            assert newest.values["steps"] == ran == list(range(len(ran)))
    return len(ran)


def main() -> None:
    """Do what the command line says."""
    from balsadb.testing import LocalCluster
    from local_proxy import local_proxy

    parser = argparse.ArgumentParser(description="Run graphs while leaders are killed.")
    parser.add_argument("--kills", type=int, default=10)
    kills, stop = parser.parse_args().kills, threading.Event()
    with (
        LocalCluster(nodes=3) as cluster,
        local_proxy(cluster.servers) as proxy,
        ThreadPoolExecutor() as pool,
    ):
        url = f"redis://127.0.0.1:{proxy.port}?socket_timeout=60"
        with RedisSaver.from_conn_string(url) as saver:
            saver.setup()
        graphs = [pool.submit(run_graph, url, f"graph{number}", stop) for number in range(GRAPHS)]
        try:
            for _ in range(kills):
                time.sleep(1)
                cluster.kill(leader := cluster.wait_leader())
                time.sleep(1)
                cluster.start(leader)
                cluster.wait_ready()
        finally:
            stop.set()
        print(f"{sum(graph.result() for graph in graphs):,} steps, {kills} kills: none lost or repeated")


if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[1]))
    main()
