"""After a restore every client is disconnected, as when Redis restarts."""

import pytest

from balsadb.client.core.cluster.hello import Origin
from balsadb.proxy.client import DRAIN_SECONDS
from proxy.model_proxy import ModelProxy
from proxy.wire import encoded


@pytest.fixture(params=[False, True], ids=["default", "for workers"])
def model(request):
    return ModelProxy(for_workers=request.param)


def restore(model):
    model.node.data.clear()
    model.node.is_down = False
    model.clients.upstreams.cluster.move_to(Origin(b"restored", b""))


@pytest.mark.parametrize("commands", [[], ["GET key"], ["SADD _kombu.binding.orders billing"]])
def test_a_client_is_disconnected_and_nothing_is_written_for_it(model, commands):
    program = model.connect()
    for command in commands:
        program.ask(command)
    restore(model)
    assert not program.read()
    assert not program.is_connected
    assert not model.node.data
    successor = model.connect()
    assert successor.ask("SET a 1", seconds=2) == b"+OK\r\n"
    assert successor.is_connected


@pytest.mark.parametrize("is_new", [False, True])
def test_commands_that_wait_are_answered_and_a_client_that_knew_no_other_cluster_stays(model, is_new):
    program = model.connect()
    if not is_new:
        program.ask("GET a")
    model.node.is_down = True
    assert not program.ask("SET a 1", "SET b 2")
    restore(model)
    assert program.read(3) == b"+OK\r\n" * 2
    assert program.is_connected == is_new


def test_a_client_that_is_never_idle_is_disconnected_too(model):
    program = model.connect()
    command = encoded("INCRBY n 1")
    program.ask("GET a")
    program.client.feed(command[:5])
    restore(model)
    for _ in range(2 * int(DRAIN_SECONDS) - 1):
        program.client.feed(command[5:] + command[:5])
        assert program.read(0.5)
    model.run(1)
    assert not program.is_connected


def test_a_worker_is_not_disconnected_between_two_commands_of_a_series(model):
    program = model.connect()
    program.ask("GET a", seconds=0.1)
    restore(model)
    replies = [program.ask("INCRBY n 1", seconds=0.1) for _ in range(5)]
    assert all(replies) == model.clients.for_workers
    model.run(1)
    assert not program.is_connected
