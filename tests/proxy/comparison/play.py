"""The state of one seed: its users and clients, its moves, and the record of its steps."""

import contextlib
import itertools
import random

from balsadb.sim.commands.scripts import LIBRARIES
from kit.waiting import comes_true
from proxy.comparison.calls import DATABASES, Calls
from proxy.comparison.client import Client, Difference
from proxy.comparison.command import command
from proxy.comparison.contents import contents
from proxy.comparison.imitations import LIBRARY
from proxy.comparison.relay import REPLY, REQUEST, Trap
from proxy.comparison.users import User, draw_user

POLL_SECONDS = 0.001


class Play:
    def __init__(self, rig, seed, moves):
        self.rig = rig
        self.moves = moves and rig.has_proxy
        self.rng = rng = random.Random(seed)
        self.calls = Calls(rng)
        self.default = User("default", rig.password or "any")
        self.users = [draw_user(rng, f"user{seed}-{number}") for number in range(rng.randint(1, 3))]
        self.steps = []
        """What has happened, each with its client; None if it concerns all."""
        self.commands = 0
        self._clients = []
        self._size = rng.randint(3, 6)
        self._databases = rng.choice(((0,), (0, 0, 0, 1), DATABASES))
        self._resp3_share = rng.choice((0.1, 0.5, 0.9))
        self._trap_share = rng.choice((0.05, 0.15, 0.4))
        self._is_calm = False
        self._numbers = itertools.count(1)

    def begin(self):
        for given in "FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH":
            self.rig.do(given)
        for library in LIBRARY, *LIBRARIES:
            self.rig.do(["FUNCTION", "LOAD", library])
        for user in self.users:
            self.operate(user.definition())

    def end(self):
        """Let all clients leave, and compare the data."""
        for client in self.clients:
            client.half_close()
            client.expect_end()
        self.settle()
        expected, got = map(contents, self.rig.operators)
        for place in sorted({*expected, *got}):
            if expected.get(place) != got.get(place):
                what = f"key {place[1]} of database {place[0]}"
                raise Difference(None, what, expected.get(place, b""), got.get(place, b""))

    def close(self):
        self.rig.relay.arm(None)
        for client in self.clients:
            client.close()
        self.rig.do(["ACL", "DELUSER", *[user.name for user in self.users]])

    def note(self, client, text):
        self.steps.append((client, text))

    def chance(self, share):
        return self.rng.random() < share

    def fresh(self, name):
        """Return a key that nothing has used."""
        return f"a:{name}-{next(self._numbers)}"

    def operate(self, given):
        """Run a command straight on both nodes."""
        self.note(None, f"at the nodes: {command(given)}")
        self.rig.do(given)

    # ------------------------------------------------------------------ clients

    @property
    def clients(self):
        return [client for client in self._clients if not client.is_closed]

    def connect(self):
        """Return a new client that has sent nothing."""
        self._clients.append(client := Client(self, f"client {len(self._clients) + 1}"))
        return client

    def draw_login(self, user=None):
        """Return an AUTH or HELLO with the right password."""
        user = user or self.rng.choice([self.default, *self.users])
        if self.chance(0.5):
            return ["HELLO", 3 if self.chance(self._resp3_share) else 2, "AUTH", user.name, user.password]
        is_short = user is self.default and self.rig.password and self.chance(0.5)
        return ["AUTH", user.password] if is_short else ["AUTH", user.name, user.password]

    def greet(self, client, user=None):
        """Send what a library sends on a new connection."""
        user = user or self.rng.choice([self.default, *self.users])
        commands = [self.draw_login(user)] if self.rig.password or user is not self.default else []
        commands += ["HELLO 3"] * self.chance(self._resp3_share / 2)
        commands += ["CLIENT SETINFO LIB-NAME comparison"] * self.chance(0.3)
        commands += [f"SELECT {database}" for database in [self.rng.choice(self._databases)] if database]
        for batch in [commands] if commands and self.chance(0.5) else [[one] for one in commands]:
            client.ask_all(batch)
        return client

    def pick(self, *others):
        """Return a client that awaits no reply and is none of `others`."""
        free = [client for client in self.clients if not (client.due or client in others)]
        if self.chance(0.9):
            free = [client for client in free if not client.only_listens]
        if not free or len(self.clients) < self._size:
            return self.greet(self.connect())
        return self.rng.choice(free)

    def pick_several(self, count):
        picked = []
        for _ in range(count):
            picked.append(self.pick(*picked))
        return picked

    def thin_out(self):
        """Disconnect clients that a scenario has added."""
        while len(self.clients) > self._size:
            self.rng.choice(self.clients).close()
        self.settle()

    # ------------------------------------------------------------------ waiting

    def until(self, condition):
        """Wait for a condition; return False if it does not come."""
        return comes_true(condition, self.rig.patience, every=POLL_SECONDS)

    def settle(self):
        """Wait until both nodes have as many waiters and subscribers as there are among the clients."""
        self._await_count("blocked_clients", sum(client.is_blocked for client in self.clients))
        self._await_count("pubsub_clients", sum(client.node.subscribes for client in self.clients))

    def _await_count(self, name, count):
        operators = self.rig.operators
        if not self.until(lambda: all(operator.count(name) == count for operator in operators)):
            raise Difference(None, f"{name}, not {count}", *[operator.count(name) for operator in operators])

    def compare_pushes(self):
        self.rig.operators[0].do("PING")  # after this the node has sent what earlier commands have caused
        for client in self.clients:
            if (client.is_blocked or not client.due) and not client.node.monitors:
                client.compare_pushes()

    # ------------------------------------------------------------------ moves

    def sending(self, client, commands):
        """Record commands that are about to be sent, and perhaps set a trap for them."""
        self.commands += len(commands)
        rng = self.rng
        if self.moves and not self._is_calm and self.chance(self._trap_share):
            share = rng.choice((0, 0, rng.random(), 1))
            trap = Trap(rng.choice((REQUEST, REPLY, REPLY)), rng.choice((0, 0, 0, 1, 2, 4)), share)
            self.note(None, f"{trap}, after {self.rig.relay.cuts} cuts")
            self.rig.relay.arm(trap)
        for number, one in enumerate(commands):
            self.note(client, f"{'+' if number else '>'} {one}")

    @contextlib.contextmanager
    def calm(self):
        """Set no traps."""
        was_calm, self._is_calm = self._is_calm, True
        self.rig.relay.arm(None)
        yield
        self._is_calm = was_calm

    def move(self, *commands):
        """Cut all connections of the proxy. `commands` run at the nodes before it can connect again."""
        self.compare_pushes()
        listeners = [client for client in self.clients if client.node.subscribes or client.node.monitors]
        if any(client.due for client in listeners):
            listeners = None  # nobody could tell which of its commands have run
        else:
            self.note(None, "all connections are cut")
        with contextlib.nullcontext() if listeners is None else self.rig.relay.outage():
            for given in commands:
                self.operate(given)
        for client in listeners or ():
            if client.node.monitors:
                client.expect_end(only_proxy=True)  # difference 3
            else:
                self._await_resumption(client)
        if not commands:
            self.settle()

    def _await_resumption(self, subscriber):
        """PUBLISH counts a subscriber only when it is back (difference 8)."""
        with self.calm():
            subscriber.ask("PING")

    def end_sessions(self):
        """End the proxy's sessions, unless an attempt may be outstanding."""
        if not any(client.due for client in self.clients):
            self.note(None, "the proxy's sessions end")
            self.rig.operators[1].ask_all(
                [["SESSION", "CLOSE", one] for one in self.rig.relay.take_sessions()]
            )

    def disturb(self):
        """Perhaps move the proxy's connections, or end its sessions."""
        if self.moves and not self._is_calm:
            if self.chance(0.12):
                self.move()
            if self.chance(0.15):
                self.end_sessions()
