"""Pub/Sub, client-side caching and MONITOR."""

from proxy.comparison.client import Difference
from proxy.comparison.connection import NOTHING, OK
from proxy.comparison.imitations import FRAMES, draw_text
from proxy.comparison.users import User

_CHANNELS = "a:news", "a:news", "a:subscribe", "b:news", "message"
_PATTERNS = "a:*", "a:*", "*news"
_MODES = "", "", "OPTIN", "OPTOUT", "NOLOOP", "BCAST PREFIX {}", "BCAST NOLOOP PREFIX {}"


def _subscription(play, verb):
    kind = play.rng.choice(("", "", "P", "S"))
    count = play.rng.randint(verb == "SUBSCRIBE", 2)
    return [kind + verb, *play.rng.choices(_PATTERNS if kind == "P" else _CHANNELS, k=count)]


def publish(play):
    rng, client = play.rng, play.pick() if play.chance(0.6) else play.greet(play.connect(), play.default)
    texts = *FRAMES, draw_text(rng), "m" * 50_000
    batch = [
        [rng.choice(("PUBLISH", "PUBLISH", "SPUBLISH")), rng.choice(_CHANNELS), rng.choice(texts)]
        for _ in range(rng.choice((1, 1, 4)))
    ]
    if play.chance(0.15):
        batch = [["EVAL", "return redis.call(unpack(ARGV))", 0, *one] for one in batch]
    elif play.chance(0.15) and not play.moves:  # difference 8
        batch = ["MULTI", *batch, "EXEC"]
    client.ask_all(batch)
    play.compare_pushes()


def subscribe(play):
    """Some subscriptions outlast the scenario."""
    clients = play.pick_several(play.rng.randint(1, 2))
    for client in clients:
        batch = [_subscription(play, "SUBSCRIBE") for _ in range(play.rng.randint(1, 2))]
        client.ask_all(["INCR a:n"] * play.chance(0.3) + batch + ["PING", "GET a:n"] * play.chance(0.3))
    for _ in range(play.rng.randint(1, 4)):
        publish(play)
        play.disturb()
        if play.moves and play.chance(0.3):
            play.move(
                ["EVAL", "redis.call('PUBLISH', unpack(ARGV))", 0, play.rng.choice(_CHANNELS), "meanwhile"]
            )
            play.compare_pushes()
        if play.chance(0.4):
            other = play.rng.choice(("PING", "PING message", "INCR a:n", _subscription(play, "UNSUBSCRIBE")))
            play.rng.choice(clients).ask(other)
    for client in clients:
        if play.chance(0.6):
            client.ask_all(["UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE", "INCR a:n"])


def dropped_subscriber(play):
    """A subscriber that has lost its channel is closed, and misses no message without a sign."""
    user = User(f"{play.users[0].name}-subscriber", "first", "+@all allchannels")
    play.operate(user.definition())
    client = play.greet(play.connect(), user)
    client.ask("SUBSCRIBE a:private")
    play.operate(["ACL", "SETUSER", user.name, "resetchannels"])
    play.operate("PUBLISH a:private secret")
    client.expect_end()
    play.operate(["ACL", "DELUSER", user.name])


def _cache_and_change(play, client, prefix, mode):
    """Read keys and change them. Commands go alone, since a node merges the invalidations of a pipeline."""
    rng = play.rng
    for _ in range(rng.randint(2, 4)):
        key = f"{prefix}{rng.randrange(2)}"
        if mode.startswith("OPT") and play.chance(0.6):
            client.ask(f"CLIENT CACHING {'YES' if mode == 'OPTIN' else 'NO'}")
        reads = (
            *([f"GET {key}"], [f"MGET {key} {prefix}2"], ["MULTI", f"GET {key}", "EXEC"]),
            ["MULTI", f"GET {key}", "INCR a:n", "EXEC"],
            [[rng.choice(("EVAL", "EVAL_RO")), "return redis.call('GET', KEYS[1])", 1, key]],
            ["PING", f"GET {key}"],
        )
        replies = [client.ask(one) for one in rng.choice(reads)]
        if replies[-1].startswith(b"-"):
            client.ask("GET a:none")  # at a node, CLIENT CACHING outlasts a refused command
        (client if play.chance(0.3) else play.pick(client)).ask(f"INCR {key}")
        play.compare_pushes()


def tracking(play):
    client, prefix = play.pick(), play.fresh("cached") + ":"
    mode = play.rng.choice(_MODES).format(prefix)
    if play.chance(0.8):
        client.ask("HELLO 3")
    with play.calm():
        if client.ask(f"CLIENT TRACKING ON {mode}") != OK:
            return
        _cache_and_change(play, client, prefix, mode)
        if play.moves and play.chance(0.6):
            flushes = client.flushes
            play.move()
            if client.node.resp3 and not client.is_closed:
                client.expect_flush(flushes)  # difference 4
            client.ask("CLIENT TRACKINGINFO")
            _cache_and_change(play, client, f"{prefix}later", mode)
        client.ask("CLIENT TRACKING OFF")
        play.compare_pushes()


def redirect(play):
    prefix = play.fresh("cached") + ":"
    with play.calm():
        client, target = play.pick(), play.greet(play.connect(), play.default)
        number = target.ask_pair("CLIENT ID")
        target.ask("SUBSCRIBE __redis__:invalidate")
        if client.ask(["CLIENT", "TRACKING", "ON", "REDIRECT", number]) == OK:
            _cache_and_change(play, client, prefix, "")
            if play.moves and play.chance(0.5):
                target.may_be_closed = client.may_be_closed = True
                play.move()
                for end in client, target:
                    end.expect_end(only_proxy=True)  # difference 3
            client.ask("CLIENT TRACKING OFF")
        target.close()


def monitor(play):
    """A monitor sees a command, in whatever form (difference 1)."""
    client, key = play.greet(play.connect()), play.fresh("monitored")
    if client.ask("MONITOR") != OK:
        return
    play.operate(f"GET {key}")
    for side in client.sides:
        if not side.wait(lambda side=side: any(key.encode() in line for line in side.pushes)):
            raise Difference(client, "what a monitor sees", key.encode(), NOTHING, fits_move=side.has_ended)
    if play.moves and play.chance(0.5):
        play.move()
    client.close()
