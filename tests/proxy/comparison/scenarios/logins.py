"""The state of a connection, and changes to its user."""

from proxy.comparison.calls import DATABASES
from proxy.comparison.connection import OK

_SETTINGS = (
    *[f"SELECT {database}" for database in (*DATABASES, 0, 16, "x", "01")],
    *(
        "HELLO",
        "HELLO 2",
        "HELLO 3",
        "HELLO 4",
        "HELLO 3 SETNAME greeted",
        "HELLO 2 NOSUCH",
        "HELLO 3 AUTH x",
    ),
    *("CLIENT SETNAME me", "CLIENT SETNAME ''", "CLIENT SETNAME 'a b'", "CLIENT GETNAME", "CLIENT GETNAME"),
    *("CLIENT SETINFO LIB-VER 1.0", "CLIENT SETINFO LIB-NAME 'a b'", "CLIENT SETINFO NOSUCH 1", "CLIENT ID"),
    *("CLIENT INFO", "CLIENT LIST", "CLIENT NO-EVICT ON", "CLIENT NO-TOUCH ON", "CLIENT REPLY MAYBE"),
    *("CLIENT TRACKINGINFO", "CLIENT GETREDIR", "CLIENT CACHING YES", "READONLY", "READWRITE"),
    *("AUTH", "AUTH a b c", "ACL WHOAMI", "RESET now"),
)
_PROBES = "GET a:n", "ACL WHOAMI", "HGETALL a:none", "CLIENT GETNAME"


def settings(play):
    client, rng = play.pick(), play.rng
    batch = []
    for _ in range(rng.randint(1, 3)):
        # A subscriber keeps its user, or a message could close it in the middle of a pipeline.
        logs_in = play.chance(0.25) and not client.node.subscribes
        batch += [play.draw_login() if logs_in else rng.choice(_SETTINGS), play.calls.draw()]
    # Whether a subscriber's HELLO 2 restricts the rest of its pipeline depends on how a node reads that.
    for part in [batch] if play.chance(0.5) and not client.node.subscribes else [[one] for one in batch]:
        client.ask_all(part)
    play.disturb()
    client.ask_all(_PROBES)


def reset(play):
    """A client uses a new or reset connection before it logs in."""
    client = play.connect() if play.chance(0.3) else play.pick()
    early = "GET a:n", "INCR a:n", "PING", "HELLO 3", "SELECT 1", "NOSUCH", "CLIENT SETINFO LIB-VER 1", "EXEC"
    batch = ["RESET"] * play.chance(0.8) + play.rng.sample(early, play.rng.randint(1, 3))
    client.ask_all(batch + ["MULTI", "INCR a:n", "EXEC"] * play.chance(0.3))
    play.greet(client).ask_all(_PROBES)


def failed_login(play):
    """A wrong password changes nothing, and the third closes the connection."""
    client, count = play.pick(), play.rng.choice((1, 1, 1, 1, 3))
    name = play.rng.choice([user.name for user in play.users] + ["nobody"])
    with play.rig.failing_logins(count), play.calm():
        for _ in range(count):
            login = play.rng.choice((["AUTH"], ["HELLO", 3, "AUTH"]))
            client.ask_all([[*login, name, "wrong"], *_PROBES * play.chance(0.5)])
            client.ask("GET a:n")


def _administer(play, given):
    """Change a user, through the proxy unless that may give difference 7."""
    if play.moves or play.chance(0.5):
        play.operate(given)
        return
    operator = play.greet(play.connect(), play.default)
    operator.ask(given)
    operator.close()


def password_change(play):
    """Clients that are logged in go on, whoever else tries the old password."""
    user = play.rng.choice(play.users)
    for _ in range(play.rng.randint(1, 2)):
        play.greet(play.connect(), user)
    stale = [client for client in play.clients if user.name in client.logins]
    with play.calm():
        old_login = play.draw_login(user)
        user.password = play.fresh("password")
        _administer(play, ["ACL", "SETUSER", user.name, "resetpass", user.password_rule()])
        if play.moves:
            _move_with_old_password(play, stale)
            return
        if play.chance(0.5):
            with play.rig.failing_logins(1):
                late = play.connect()
                late.ask_all([old_login, "GET a:n"])
                late.close()
        for client in stale:
            client.ask_all(play.calls.some())
            client.ask(play.rng.choice(("BLPOP a:none 0.005", "SELECT 1", "HELLO 3", "CLIENT SETNAME stale")))
            client.ask(play.rng.choice(("GET a:n", "INCR a:n")))


def _move_with_old_password(play, stale):
    """Difference 6. The clients only read, since nobody could tell whether a write has run."""
    for client in stale[2:]:
        client.close()
    with play.rig.failing_logins(4):
        for client in stale:
            client.may_be_closed = True
        if play.chance(0.5):
            play.move()
        for client in stale:
            client.ask_all(_PROBES)
            client.close()


def permission_change(play):
    user = play.rng.choice(play.users)
    client = play.greet(play.connect(), user)
    # The permission for a queued command stays (difference 2).
    is_inside = play.chance(0.3) and client.ask_all(["MULTI", "DECR a:n"])[0] == OK
    rule = play.rng.choice("+-") + play.rng.choice(("get", "incr", "set", "blpop", "eval", "@list", "@hash"))
    user.rules += f" {rule}"
    _administer(play, ["ACL", "SETUSER", user.name, rule])
    client.ask_all(["EXEC"] * is_inside + ["GET a:n", "INCR a:n", *play.calls.some()])


def removal(play):
    """The clients of a deleted user are closed, even if there is a new user of that name."""
    if play.moves:
        return  # difference 6
    user = play.rng.choice(play.users)
    play.greet(play.connect(), user).ask("GET a:n")
    clients = [client for client in play.clients if client.user == user.name]
    _administer(play, ["ACL", "DELUSER", user.name])
    is_back = play.chance(0.5)
    if is_back:
        _administer(play, user.definition())
        play.greet(play.connect(), user).ask("INCR a:n")
    for client in clients:
        client.ask(play.rng.choice(("GET a:n", "INCR a:n", "PING")))
        client.expect_end()
    if not is_back:
        _administer(play, user.definition())
