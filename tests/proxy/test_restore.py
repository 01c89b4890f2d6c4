"""What a client stores once for each connection comes back after the restore of an older backup."""

import pytest

from balsadb.client.core.cluster.hello import Origin
from proxy.model_proxy import TIMEOUT, ModelProxy

KEY = "_kombu.binding.orders"
BIND = f"SADD {KEY} billing"
BOUND = {KEY.encode(): b"billing"}


@pytest.fixture
def model():
    return ModelProxy()


def restore(model):
    model.node.data.clear()
    model.node.is_down = False
    model.clients.upstreams.cluster.move_to(Origin(b"restored", b""))


@pytest.mark.parametrize(
    "commands",
    [
        [BIND],
        ["MULTI", BIND, "EXEC"],
        ["CLIENT SETNAME shop", BIND],
        [f"EVALSHA 0 2 {KEY} _kombu.binding_deadlines billing orders 1000"],
    ],
)
def test_a_queue_is_bound_again_without_a_disconnect(model, commands):
    worker = model.connect()
    worker.ask(*commands, "SADD other member")
    restore(model)
    assert worker.read() == b""
    assert model.node.data == BOUND
    assert worker.is_connected


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_the_first_lookup_finds_the_binding(model, is_in_flight):
    sender = model.connect()
    sender.ask(f"SMEMBERS {KEY}")
    model.connect().ask(BIND)
    if not is_in_flight:
        restore(model)
    sender.ask(f"SMEMBERS {KEY}", seconds=0)
    if is_in_flight:
        restore(model)
    assert sender.read() == b"*1\r\n$7\r\nbilling\r\n"


@pytest.mark.parametrize("reason", ["deleted", "refused", "left"])
def test_a_binding_that_nobody_holds_stays_away(model, reason):
    worker = model.connect()
    model.node.forbidden = {b"SADD"} if reason == "refused" else set()
    worker.ask(BIND)
    model.node.forbidden = set()
    if reason == "deleted":
        model.connect().ask(f"SREM {KEY} billing")
    if reason == "left":
        worker.client.end()
    model.run(1)
    restore(model)
    model.run(2)
    assert not model.node.data


def test_a_binding_outlasts_a_disconnect_in_the_outage_and_a_lack_of_memory(model):
    worker = model.connect()
    worker.ask(BIND)
    model.node.is_down = True
    worker.ask("BLPOP billing 1", seconds=2 * TIMEOUT)
    assert not worker.is_connected
    worker.client.close()
    model.run(1)
    model.node.refusal = b"-OOM command not allowed\r\n"
    restore(model)
    model.run(10)
    model.node.refusal = b""
    model.run(10)
    assert model.node.data == BOUND


@pytest.mark.parametrize(
    ("commands", "stays"),
    [
        (["eval script 0", "evalsha 0 0"], False),
        (["MULTI", "EVAL script 0", "EXEC"], False),
        (["SCRIPT LOAD script"], False),
        (["FUNCTION LOAD library"], False),
        (["XGROUP CREATE stream group 0"], False),
        (["FT.CREATE index"], False),
        (["GET key"], True),
        (["EVALSHA 0 0", "SCRIPT LOAD script"], True),
        (["SCRIPT EXISTS 0", "SCRIPT LOAD script"], True),
        (["EVAL script 0", "RPUSH jobs job", "BLPOP jobs 405"], True),
    ],
)
def test_only_a_client_that_must_prepare_again_is_disconnected(model, commands, stays):
    program = model.connect()
    program.ask(*commands, seconds=2)
    assert program.is_connected
    restore(model)
    assert program.ask("SET a 1", "SET b 2", seconds=2) == b"+OK\r\n" * 2
    assert program.is_connected == stays
    successor = model.connect()
    successor.ask(*commands, seconds=2)
    assert successor.is_connected


def test_the_disconnect_waits_for_the_rest_of_a_large_pipeline(model):
    program = model.connect()
    program.ask("EVAL script 0")
    restore(model)
    for _ in range(3):
        assert program.ask("SET key " + "x" * 5000) == b"+OK\r\n"
    model.run(2)
    assert not program.is_connected
