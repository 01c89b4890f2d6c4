"""MULTI and WATCH."""

from proxy.comparison.calls import DATABASES
from proxy.comparison.connection import OK
from proxy.comparison.imitations import draw_imitation

_UNUSUAL = (
    *("MULTI", "WATCH a:n", "UNWATCH", "PING", "ECHO hello", "NOSUCH", "GET", "ACL WHOAMI", "CLIENT GETNAME"),
    *("HELLO 3", "CLIENT SETNAME inside", "KEYS a:n", "DBSIZE", "WAIT 0 0", "SELECT 99", "DISCARD now"),
    *[f"SELECT {database}" for database in DATABASES],
)


def _body(play):
    body = play.calls.some()[:5] * play.chance(0.95)
    for _ in range(play.rng.choice((0, 0, 1, 2))):
        extra = play.rng.choice(_UNUSUAL) if play.chance(0.7) else draw_imitation(play.rng)
        body.insert(play.rng.randint(0, len(body)), extra)
    return body


def _transact(play, client, body):
    """Send a transaction whole, in two parts, or command by command."""
    rng = play.rng
    commands = ["MULTI", *body, "DISCARD" if play.chance(0.2) else "EXEC"]
    cut = rng.randrange(1, len(commands))
    batches = rng.choice(([commands], [commands[:cut], commands[cut:]], [[one] for one in commands]))
    for batch in batches[:-1]:
        client.ask_all(batch)
        if play.chance(0.2):
            play.pick(client).ask(play.calls.draw())
        play.disturb()
    reply = client.ask_all(batches[-1] + ["GET a:n"] * play.chance(0.3))[len(batches[-1]) - 1]
    if commands[-1] == "DISCARD" and reply != OK:
        client.ask("EXEC")  # ends the transaction even if it is refused


def transaction(play):
    _transact(play, play.pick(), _body(play))


def watch(play):
    """Another client may change a watched key, also during a move."""
    client, rng = play.pick(), play.rng
    key = rng.choice(("a:n", "a:n", "a:watched", play.fresh("watched")))
    client.ask_all(
        [["WATCH", key, *rng.choice(([], [], ["a:list1"], ["b:n"]))], f"GET {key}"][: rng.randint(1, 2)]
    )
    for _ in range(rng.randint(0, 3)):
        play.disturb()
        dice = rng.random()
        if dice < 0.2:
            play.pick(client).ask(f"INCR {key}")
        elif dice < 0.4:
            (play.move if play.moves else play.operate)(f"SET {key} 7")
        elif dice < 0.6:
            client.ask(
                rng.choice(
                    (f"WATCH {key}", "WATCH a:other", "UNWATCH", "SELECT 1", "EXEC", "EXEC now", "DISCARD")
                )
            )
        else:
            rng.choice((client, play.pick(client))).ask(play.calls.draw("aside:"))
    if play.moves and play.chance(0.4):
        play.end_sessions()
    _transact(play, client, [f"INCR {key}", *_body(play) * play.chance(0.3)])
    if play.chance(0.4):  # the watch has ended
        play.operate(f"SET {key} 8")
        _transact(play, client, [f"INCR {key}"])


def interrupted(play):
    """A transaction gets a command that would change the connection."""
    client = play.pick()
    if client.ask("MULTI") != OK:
        return
    client.ask("INCR a:n")
    last = play.rng.choice(
        ("RESET", "QUIT", "SUBSCRIBE a:news", "MONITOR", "CLIENT REPLY OFF", play.draw_login())
    )
    client.ask(last)
    client.ask("EXEC")
    if last == "RESET":
        play.greet(client)
