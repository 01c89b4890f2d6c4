"""LangGraph's checkpointers: a graph stops for approval, goes on in another connection, and is replayed."""

import operator
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.checkpoint.redis.aio import AsyncRedisSaver
from langgraph.checkpoint.redis.shallow import ShallowRedisSaver
from langgraph.graph import END, START, StateGraph
from langgraph.types import Command, interrupt

from programs.place import URL

NOTE = 'Zoë wrote "2 € 3",\n😀 and a \\'


class Order(TypedDict, total=False):
    log: Annotated[list[str], operator.add]
    price: float
    note: str


def graph(saver):
    builder = StateGraph(Order)
    builder.add_node("quote", lambda order: {"log": ["quoted"], "price": 19.99})
    builder.add_node("approve", lambda order: {"log": [interrupt({"price": order["price"]})]})
    builder.add_node("ship", lambda order: {"log": ["shipped"]})
    for one, other in [(START, "quote"), ("quote", "approve"), ("approve", "ship"), ("ship", END)]:
        builder.add_edge(one, other)
    return builder.compile(checkpointer=saver)


def thread(name):
    return {"configurable": {"thread_id": f"{name}@example.org"}}


def begin(saver, config):
    waiting = graph(saver).invoke({"note": NOTE}, config, durability="sync")
    assert waiting["__interrupt__"][0].value == {"price": 19.99}, waiting


def finish(saver, config):
    state = graph(saver).get_state(config)
    assert state.next == ("approve",)
    assert state.values == {"log": ["quoted"], "price": 19.99, "note": NOTE}
    done = graph(saver).invoke(Command(resume="approved"), config, durability="sync")
    assert done == {"log": ["quoted", "approved", "shipped"], "price": 19.99, "note": NOTE}, done


def with_history():
    one, other = thread("one"), thread("other")
    with RedisSaver.from_conn_string(URL) as saver:
        saver.setup()
        begin(saver, one)
        begin(saver, other)
    with RedisSaver.from_conn_string(URL) as saver:  # the program was restarted
        saver.setup()
        orders = graph(saver)
        assert [stop.value for stop in orders.get_state(one).interrupts] == [{"price": 19.99}]
        finish(saver, one)
        history = list(orders.get_state_history(one))
        assert [state.metadata["step"] for state in history] == [3, 2, 1, 0, -1], history
        assert [state.next for state in history] == [(), ("ship",), ("approve",), ("quote",), (START,)]
        assert [state.parent_config for state in history[:-1]] == [state.config for state in history[1:]]
        steps = lambda **more: [found.metadata["step"] for found in saver.list(one, **more)]  # noqa: E731
        assert steps(limit=2) == [3, 2]
        assert steps(filter={"source": "input"}) == [-1]
        assert steps(filter={"step": 1}) == [1]

        fork = orders.update_state(history[1].config, {"price": 5.0})
        assert orders.invoke(None, fork, durability="sync")["price"] == 5.0
        assert orders.get_state(history[0].config).values["price"] == 19.99, "the fork changed the past"

        saver.delete_thread(one["configurable"]["thread_id"])
        assert steps() == []
        assert orders.get_state(one).values == {}
        finish(saver, other)
        saver.delete_thread(other["configurable"]["thread_id"])


def only_the_latest():
    config = thread("shallow")
    with ShallowRedisSaver.from_conn_string(URL) as saver:
        saver.setup()
        begin(saver, config)
        finish(saver, config)
        assert len(list(saver.list(config))) == 1
        saver.delete_thread(config["configurable"]["thread_id"])


async def expiring():
    config = thread("async")
    async with AsyncRedisSaver.from_conn_string(
        URL, ttl={"default_ttl": 5, "refresh_on_read": True}
    ) as saver:
        await saver.asetup()
        await graph(saver).ainvoke({}, config, durability="sync")
        done = await graph(saver).ainvoke(Command(resume="approved"), config, durability="sync")
        assert done["log"] == ["quoted", "approved", "shipped"], done
        assert [found.metadata["step"] async for found in saver.alist(config)] == [3, 2, 1, 0, -1]
        await saver.adelete_thread(config["configurable"]["thread_id"])
        assert await saver.aget_tuple(config) is None


async def main():
    with_history()
    only_the_latest()
    await expiring()
