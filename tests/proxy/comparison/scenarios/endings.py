"""The ways in which a connection ends."""

from proxy.comparison.command import Command

_MALFORMED = b"*1\r\n:1\r\n", b"*x\r\n", b"*1\r\n$-5\r\n", b'GET "a\r\n'
_UNFINISHED = Command((b"unfinished",), silent=True, raw=b"*3\r\n$3\r\nSET\r\n$3\r\na:n\r\n$4\r\n12")


def half_close(play):
    """All commands that were sent are answered, and none blocks."""
    client, key, rng = play.pick(), play.fresh("jobs"), play.rng
    play.operate(f"RPUSH {key} first")
    pop = f"BLPOP {key} 0"
    last = rng.choice(([], [pop], ["MULTI", "INCR a:n"], [_UNFINISHED]))
    client.send(
        rng.choice((play.calls.some() + last, play.calls.some() + last, [pop, pop], [pop, "INCR a:n"]))
    )
    client.half_close()
    client.receive()
    client.expect_end()


def goodbye(play):
    """Nothing runs after QUIT or a protocol error."""
    client = play.pick()
    last = "QUIT" if play.chance(0.5) else Command((b"malformed",), raw=play.rng.choice(_MALFORMED))
    client.ask_all([*play.calls.some(), last, *["INCR a:n"] * play.chance(0.5)])
    client.expect_end()


def disconnect(play):
    """A client leaves in a transaction, in a command, or without reading."""
    client = play.pick()
    if play.chance(0.4):
        client.ask_all(["WATCH a:n", "MULTI", "INCR a:n"])
    client.send(play.rng.choice(([_UNFINISHED], ["GET a:n"] * 50)))
    client.close()


def kill(play):
    victim, killer = play.pick_several(2)
    with play.calm():  # an id holds until the next move; difference 7
        killer.ask("CLIENT ID")
        number = victim.ask_pair("CLIENT ID")
        if number and killer.ask(["CLIENT", "KILL", "ID", number]) == b":1\r\n":
            victim.expect_end()
