"""Data commands: alone, in pipelines, from several clients at once, and with replies that are read late."""

import contextlib

from proxy.comparison import permitted
from proxy.comparison.client import Difference
from proxy.comparison.command import Command, command, silent
from proxy.comparison.connection import OK
from proxy.comparison.imitations import FRAMES, draw_imitation

_WITHOUT_KEYS = (
    *(
        "PING",
        "PING a b",
        "ECHO hello",
        "DBSIZE",
        "KEYS a:*",
        "SCAN 0 MATCH a:n COUNT 500",
        "TIME",
        "WAIT 0 0",
    ),
    *("INFO server", "SLOWLOG GET", "COMMAND COUNT", "COMMAND GETKEYS GET k", "CONFIG GET maxmemory"),
    *(
        "CLUSTER KEYSLOT k",
        "ACL WHOAMI",
        "ACL CAT nosuch",
        "PUBSUB NUMSUB a:news",
        "PUBSUB NUMPAT",
        "TTL a:none",
    ),
    *("SCRIPT LOAD 'return redis.call(unpack(ARGV))'", "SCRIPT FLUSH", "SCRIPT EXISTS 0", "SCRIPT KILL"),
    *(
        "FUNCTION LIST LIBRARYNAME reads",
        "SWAPDB 0 1",
        "FLUSHDB",
        "EXEC",
        "DISCARD",
        "UNWATCH",
        "SESSION HELP",
    ),
    *("BLPOP a:none -1", "BLPOP a:none x", "XREAD BLOCK x STREAMS a:none $", "XREAD BLOCK 5 STREAMS a:n $"),
    *("XREAD BLOCK 5 STREAMS a:none", "XREAD BLOCK 5 STREAMS b:none $", "WAIT 1 5", "ONCE none 1 1 INCR a:n"),
    *("XREAD BLOCK 5 STREAMS a:stream1 +", "XREAD COUNT x BLOCK 5 STREAMS b:stream1 a:n $ $", "EXEC now"),
    *("OBJECT ENCODING a:n", "HSCAN a:none 0", "CLIENT", "CLIENT NOSUCH", "WATCH", "MULTI now", "SUBSCRIBE"),
)


def commands(play):
    for _ in range(play.rng.randint(1, 4)):
        play.pick().ask_all(play.calls.some())


def without_keys(play):
    batch = play.rng.sample(_WITHOUT_KEYS, play.rng.choice((1, 1, 4))) + play.calls.some() * play.chance(0.4)
    play.rng.shuffle(batch)
    play.pick().ask_all(batch)


def inline(play):
    lines = play.rng.choices((b"INCR a:n\r\n", b"GET a:n\n", b'\r\nSET a:text "a b"\r\n'), k=3)
    play.pick().ask_all([Command((b"inline",), raw=line) for line in lines])


def imitations(play):
    client, rng = play.pick(), play.rng
    for _ in range(rng.randint(1, 3)):
        batch = [draw_imitation(rng) for _ in range(rng.choice((1, 1, 3)))]
        client.ask_all(batch + ["INCR a:n", "GET a:runs"] * play.chance(0.5))
    if play.chance(0.3):
        key = play.fresh("frames")
        client.ask_all(
            [["RPUSH", key, rng.choice(FRAMES[:3]), "a:news", rng.choice(FRAMES)], f"LRANGE {key} 0 -1"]
        )


def crowd(play):
    """Several clients send at the same moment, each on its own keys. Some have the same login."""
    clients, rng = play.pick_several(play.rng.randint(1, 3)), play.rng
    user = rng.choice([play.default, *play.users])
    clients += [play.greet(play.connect(), user) for _ in range(rng.choice((0, 2, 3)))]
    for _ in range(rng.randint(1, 3)):
        batches = [play.calls.some(f"{number}:") for number in range(len(clients))]
        for number, batch in enumerate(batches):
            if play.chance(0.3):
                batch.insert(rng.randrange(len(batch)), draw_imitation(rng, f"{number}:"))
            if play.chance(0.15):
                batch[:] = "MULTI", *batch, "EXEC"
        for client, batch in zip(clients, batches, strict=True):
            client.send(batch)
        for client in clients:
            client.receive()


def slow_reader(play):
    """A client reads large replies only after others have been served."""
    client, key, rng = play.pick(), play.fresh("large"), play.rng
    size, count = rng.choice(((20_000, 200), (300_000, 20), (2_000_000, 4), (10, 1500)))
    client.ask(["SET", key, rng.randbytes(size)])
    client.send([f"GET {key}" if play.chance(0.9) else f"INCR {key}:n" for _ in range(count)])
    for _ in range(2):
        play.pick(client).ask_all(play.calls.some())
        play.disturb()
    client.receive()
    client.ask(f"SET {key} small")


def suppressed_replies(play):
    client = play.pick()
    if client.ask("CLIENT REPLY ON") != OK:
        return
    client.ask_all(["INCR a:n", "SET a:text loud"])  # difference 9 would go unseen in a suppressed reply
    batch = play.calls.some()
    if play.chance(0.3):
        batch = ["MULTI", *batch, "EXEC"]
    if play.chance(0.5):
        batch = [*map(silent, ["CLIENT REPLY OFF", *batch]), "CLIENT REPLY ON"]
    else:
        batch = [silent("CLIENT REPLY SKIP"), silent(batch[0]), *batch[1:]]
    client.ask_all([*batch, "GET a:n"])


def own_session(play):
    """A client uses ONCE itself."""
    client = play.pick()
    with play.calm():  # difference 7
        client.ask("PING")
        session = client.ask_pair(["SESSION", "OPEN", play.fresh(f"nonce{play.rng.random()}"), 600_000])
    if session is None:
        return
    for number in 1, 1, 2:
        client.ask(["ONCE", session, number, 1, "INCR", "a:n"])
    may_transact = client.ask_all(["MULTI", "INCR a:n", "EXEC"])[-1].startswith(b"*")
    # A refused retry in the client's session does not tell the proxy what became of the first attempt.
    with contextlib.nullcontext() if may_transact else play.calm():
        client.ask("PING")
        client.ask_all(["MULTI", "INCR a:n", ["ONCE", session, 3, 3, "EXEC"], "EXEC"])
    with play.calm():  # differences 7 and 9
        client.ask("PING")
        client.ask(["SESSION", "CLOSE", session])
        client.ask(["ONCE", session, 4, 4, "INCR", "a:n"])


def refused(play):
    """Difference 2."""
    client, sent = play.pick(), command(play.rng.choice(permitted.REFUSED))
    if play.rig.has_proxy:
        play.note(client, f"> {sent}, only to the proxy")
        client.proxy.send(sent.encoded(0))
        if not (reply := client.proxy.read()).startswith(b"-"):
            raise Difference(client, f"the reply to {sent}", b"(is not asked)", reply)
