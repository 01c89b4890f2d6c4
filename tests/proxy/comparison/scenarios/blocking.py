"""Commands that wait until another client writes."""

import time

from proxy.comparison.client import Difference
from proxy.comparison.command import NODE, PROXY
from proxy.comparison.connection import OK

_POPS = {
    "list": (
        "BLPOP {} 0",
        "BLPOP a:none {} 900",
        "BRPOP {} 0",
        "BLMOVE {} a:moved LEFT LEFT 0",
        "BLMPOP 0 1 {} LEFT",
    ),
    "zset": ("BZPOPMIN {} 0", "BZPOPMAX {} 900.5", "BZMPOP 0 1 {} MIN"),
    "group": ("XREADGROUP GROUP g c BLOCK 0 STREAMS {} >",),
}
LONG_SECONDS = 3, 8
"""Pauses after two waiters, so that the first has waited for more than 10 s and the second has not."""


def _block(play, client, *commands):
    """Send commands of which the first may block; tell whether it does."""
    earlier = sum(other.is_blocked for other in play.clients)
    client.send(commands)
    operator = play.rig.operators[NODE]
    play.until(lambda: client.is_closed or client.node.poll() or operator.count("blocked_clients") > earlier)
    if client.is_closed or client.node.poll():
        client.receive()
        return False
    client.is_blocked = True
    behind = play.rig.operators[PROXY]
    play.until(lambda: client.proxy.poll() or behind.count("blocked_clients") > earlier)
    if client.proxy.poll():
        client.fail_to_block()
    play.settle()
    return True


def _write(play, given):
    """Write to database 0 through the proxy, straight at the nodes, or during a move."""
    if play.moves and play.chance(0.4):
        play.move(given)
    elif play.chance(0.3):
        play.operate(given)
    else:
        writer = play.connect()
        writer.ask_all([play.draw_login(play.default), given])
        writer.close()


def _await_first(play, waiters):
    """Compare which waiter is served, and with what."""
    served = []
    for side in NODE, PROXY:
        play.until(lambda side=side: any(client.sides[side].poll() for client in waiters))
        served.append([client.name for client in waiters if client.sides[side].poll()])
    if served[NODE] != served[PROXY] or len(served[NODE]) != 1:
        is_reordered = len(served[NODE]) == len(served[PROXY]) == 1  # difference 5
        raise Difference(None, "the waiters that are served", *served, fits_move=is_reordered)
    (client,) = [client for client in waiters if client.name in served[NODE]]
    client.receive()
    return client


def _in_first_database(play, count):
    """Return up to `count` clients that use database 0."""
    clients = play.pick_several(count)
    return [client for client in clients if not client.has_selected or client.ask("SELECT 0") == OK]


def waiters(play):
    """Waiters are served in their order."""
    rng, keys = play.rng, {}
    kind, key = rng.choice(("list", "list", "zset", "group")), None
    for client in _in_first_database(play, rng.randint(1, 4)):
        if key is None or play.moves:  # difference 5
            key = play.fresh("queue")
            if kind == "group":
                play.operate(f"XGROUP CREATE {key} g $ MKSTREAM")
        if _block(play, client, rng.choice(_POPS[kind]).format(key), *[f"INCR {key}:n"] * play.chance(0.3)):
            keys[client] = key
        play.disturb()
    if keys and play.chance(0.4):
        _leave(play, rng.choice([*keys]))
    play.pick().ask_all(play.calls.some())
    for client, key in list(keys.items()):
        element = play.calls.entry_id().decode()
        adding = {"list": "RPUSH {} {}", "zset": "ZADD {} 1 {}", "group": "XADD {} {} f v"}[kind]
        waiting = [other for other in keys if other.is_blocked and keys[other] == key]
        _write(play, adding.format(key, element))
        if waiting:
            _await_first(play, waiting)
        elif client.is_closed:
            play.pick().ask(f"EXISTS {key}")


def _leave(play, client):
    """A waiter leaves, and must take no element with it."""
    if len(client.due) == 1 and play.chance(0.5):
        client.close()
    else:
        client.half_close()
        client.receive()
        client.expect_end()
    play.settle()


def long_wait(play):
    """A waiter keeps its place however long it waits."""
    key, clients = play.fresh("queue"), []
    for seconds in LONG_SECONDS:
        clients.append(client := play.connect())
        client.ask(play.draw_login(play.default))
        _block(play, client, f"BLPOP {key} 0")
        time.sleep(seconds)
    while clients:
        play.operate(f"RPUSH {key} {len(clients)}")
        clients.remove(_await_first(play, clients))


def stream_tail(play):
    """XREAD from `$` gets the first entry that is added after it."""
    key = play.fresh("stream")
    if play.chance(0.6):
        play.operate(["XADD", key, play.calls.entry_id(), "old", "entry"])
    reads = f"XREAD BLOCK 0 STREAMS {key} $", f"xread count 5 block 900000 streams a:none {key} $ $"
    clients = _in_first_database(play, play.rng.randint(1, 3))
    clients = [client for client in clients if _block(play, client, play.rng.choice(reads))]
    play.disturb()
    _write(play, ["XADD", key, play.calls.entry_id(), "new", "entry"])
    for client in clients:
        client.receive()


def unblock(play):
    client, key = play.pick(), play.fresh("queue")
    with play.calm():  # an id holds until the next move
        operator = play.greet(play.connect(), play.default)
        operator.ask("CLIENT ID")
        number = client.ask_pair("CLIENT ID")
        if number and _block(play, client, f"BLPOP {key} 0"):
            operator.ask(["CLIENT", "UNBLOCK", number, *play.rng.choice(([], ["TIMEOUT"], ["ERROR"]))])
            client.receive()
