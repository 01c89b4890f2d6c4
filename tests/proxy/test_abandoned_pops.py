"""No element is lost to a client that has given up on its blocking pop."""

from math import inf

import pytest

from balsadb.proxy.put_back import next_attempt, put_back
from proxy.model_proxy import TIMEOUT, ModelProxy
from proxy.wire import Wire

QUEUE = {b"jobs": b"job"}


@pytest.fixture(params=[inf, TIMEOUT], ids=["default", "with a timeout"])
def model(request):
    return ModelProxy(timeout=request.param)


@pytest.fixture
def consumer(model):
    program = model.connect()
    program.ask("BLPOP jobs 1")
    model.node.data.update(QUEUE)
    return program


def give_up(model, consumer, *commands, outage=1):
    """Return what the proxy sends to the consumer after that has left."""
    assert not consumer.ask(*commands, seconds=1)
    consumer.client.end()
    model.run(outage)
    model.node.is_down = model.node.is_slow = model.node.fails_after_pop = False
    received = consumer.read(10)
    assert consumer.client.is_closed
    return received


@pytest.mark.parametrize("outage", [0, 2, 5, 2 * TIMEOUT])
@pytest.mark.parametrize("fault", ["is_down", "is_slow", "fails_after_pop"])
def test_the_element_stays_in_its_list(model, consumer, fault, outage):
    setattr(model.node, fault, True)
    assert not give_up(model, consumer, "BLPOP jobs 0.1", outage=outage)
    assert model.node.data == QUEUE
    assert not model.lost_pops


def test_a_client_may_cancel_its_pop_before_the_proxy_notices_an_outage(model, consumer):
    model.node.is_slow = True
    assert not give_up(model, consumer, "BLPOP jobs 0", outage=0)
    assert model.node.data == QUEUE


@pytest.mark.parametrize("moment", ["waits", "has left", "pops after the signal", "has written"])
def test_a_stopping_proxy_undoes_a_pop_after_it_has_closed_the_client(model, consumer, moment):
    client = consumer.client
    model.node.fails_after_pop = True
    if moment == "pops after the signal":
        consumer.ask("CLIENT SETNAME a", seconds=0)  # an idle client would be closed
        client.stop_when_idle()
    around = ["DEL a"] * (moment == "has written")
    consumer.ask(*around, "BLPOP jobs 1", *around, seconds=1)
    if moment == "has left":
        client.end()
    for step in client.stop, client.refuse_queued, client.fail_writes:
        step()
    codes = [line.split()[0] for line in consumer.read().splitlines()]
    assert codes == [b"-UNKNOWN", b"-CLUSTERDOWN"] * len(around)
    assert consumer.is_connected == (moment == "has left")
    assert client.waits.open_pop()
    assert not model.node.data
    model.node.is_down = model.node.fails_after_pop = False
    assert not consumer.read(5)
    assert model.node.data == QUEUE
    assert client.is_closed
    assert not model.lost_pops


def test_a_pop_that_the_proxy_gives_up_is_reported(model, consumer):
    model.node.fails_after_pop = True
    consumer.ask("BLPOP jobs 1")
    consumer.client.close()
    assert len(model.lost_pops) == 1


def test_a_pop_behind_another_command_is_not_sent(model, consumer):
    model.node.is_down = True
    give_up(model, consumer, "GET a", "BLPOP jobs 1", outage=0)
    assert model.node.data == QUEUE


def test_a_pop_that_has_not_run_needs_no_push(model, consumer):
    model.node.run = lambda *_: setattr(model.node, "is_down", True)
    consumer.ask("BLPOP jobs 1", seconds=1)
    del model.node.run
    consumer.client.end()
    model.node.forbidden = {b"LPUSH", b"RPUSH"}
    model.node.is_down = False
    assert not consumer.read(10)
    assert model.node.data == QUEUE


def test_an_element_that_cannot_be_put_back_is_passed_on(model, consumer):
    model.node.fails_after_pop = True
    model.node.forbidden = {b"LPUSH", b"RPUSH"}
    assert give_up(model, consumer, "BLPOP jobs 1").endswith(b"job\r\n")
    assert [reason.split()[0] for reason in model.lost_pops] == ["NOPERM"]


def test_an_element_returns_to_the_end_at_which_its_user_may_push(model, consumer):
    model.node.fails_after_pop = True
    model.node.forbidden = {b"LPUSH"}
    assert not give_up(model, consumer, "BLPOP jobs 1")
    assert model.node.data == QUEUE


@pytest.mark.parametrize("is_down", [True, False], ids=["down", "no leader"])
@pytest.mark.parametrize("seconds", [0, 1])
@pytest.mark.parametrize("leaves", [False, True])
def test_a_pop_is_undone_after_the_proxys_own_timeout(seconds, is_down, leaves):
    model = ModelProxy(timeout=TIMEOUT)
    node = model.node
    node.data.update(QUEUE)
    node.fails_after_pop = True
    consumer = model.connect()
    consumer.ask(f"BLPOP jobs {seconds}")
    assert not node.data
    node.is_down = is_down
    node._once = lambda *_: b"-TRYAGAIN no leader\r\n"
    assert not consumer.read(TIMEOUT - 2)
    assert consumer.is_connected
    if leaves:
        consumer.client.end()
    assert not consumer.read(15)
    assert consumer.is_connected == leaves
    del node._once
    node.is_down = node.fails_after_pop = False
    assert not consumer.read(5)
    assert node.data == QUEUE
    assert consumer.client.is_closed
    assert model.clients.failures == (not leaves)


@pytest.mark.parametrize("is_restored", [False, True])
def test_the_push_outlasts_a_second_outage_but_not_a_restore(model, consumer, is_restored):
    node = model.node
    once = node._once
    node._once = lambda *call: b"-TRYAGAIN no leader\r\n" if call[3][0] == b"LPUSH" else once(*call)
    node.fails_after_pop = True
    consumer.ask("BLPOP jobs 1", seconds=1)
    consumer.client.end()
    node.is_down = node.fails_after_pop = False
    model.run(5 if is_restored else TIMEOUT + 5)
    assert not node.data
    if is_restored:
        node.data.update(QUEUE)
        model.clients.upstreams.cluster.root.end_history(1000)
    del node._once
    model.run(5)
    assert node.data == QUEUE
    assert consumer.client.is_closed


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("is_full", [False, True])
def test_every_pop_is_undone(node_port, protocol, is_full):
    pops = ["blpop none l 1", "BRPOP l 1", "BLMPOP 1 2 none l left COUNT 2", "BLMPOP 1 1 l RIGHT COUNT 2"]
    pops += ["BZPOPMIN z 1", "BZPOPMAX z 1", "BZMPOP 1 1 z MAX COUNT 2"]
    reads = "LRANGE l 0 -1", "ZRANGE z 0 -1 WITHSCORES"
    with Wire(node_port) as wire:
        wire.ask_all(f"HELLO {protocol}", "RPUSH l a b c", "ZADD z -inf a 0.1 b 1e100 c")
        before = wire.ask_all(*reads)
        wire.ask(f"CONFIG SET maxmemory {is_full:d}")
        try:
            for pop in pops:
                push = put_back(pop.encode().split(), wire.ask(pop))
                reply = wire.ask(push)
                if is_full:
                    wire.ask(next_attempt([push], reply[1:]))
                assert wire.ask_all(*reads) == before, pop
        finally:
            wire.ask("CONFIG SET maxmemory 0")
