"""The proxy in front of a model of one node, without sockets, and with a clock that the test moves."""

import random
from math import inf

from balsadb.client.core.call import Close, Connect, Send
from balsadb.proxy.client import ProxyClient
from balsadb.proxy.clients import Clients
from balsadb.proxy.upstreams import Upstreams
from balsadb.resp.parser import CommandParser
from client.model_database import Conversation, Database, array, bulk, hello
from proxy.wire import encoded

STEP_SECONDS = 0.05
TIMEOUT = 30.0
"""For a proxy that is given one."""
LAG_SECONDS = 2.0


class Node(Database):
    """A list or set is a string with its only element. Every write but BLPOP and DEL can be refused."""

    def __init__(self):
        super().__init__()
        self.refusal = b""
        self.forbidden = set()
        self.is_down = False
        self.is_slow = False
        """While this is set, the connections that get a command fall behind by `LAG_SECONDS`."""
        self.fails_after_pop = False

    def run(self, argv, block=None):
        if argv[:2] == [b"CLERK", b"HELLO"]:
            return hello()
        if argv[0] == b"ONCE":
            argv[3] = argv[3].rstrip(b"!")  # nothing blocks here anyway
        reply = super().run(argv, block)
        return b"-tag " + reply[1:] if reply.startswith(b"-") else reply

    def _once(self, id, sequence, ack, command, block):
        if self.refusal and command[0] not in (b"BLPOP", b"DEL"):
            return self.refusal
        return super()._once(id, sequence, ack, command, block)

    def _plain(self, argv):
        if argv[0] in self.forbidden:
            return b"-NOPERM this user may not run that\r\n"
        if argv[0] in (b"LPUSH", b"RPUSH"):
            return super()._plain([b"APPEND", *argv[1:]])
        if argv[0] in (b"EVALSHA", b"FT.CREATE", b"FUNCTION", b"SCRIPT", b"XGROUP"):
            return b"+OK\r\n"
        if argv[0] == b"SADD":
            self.data[argv[1]] = argv[2]
            return b":1\r\n"
        if argv[0] == b"SREM":
            return super()._plain([b"DEL", argv[1]])
        if argv[0] == b"SMEMBERS":
            return array([bulk(self.data[argv[1]])] if argv[1] in self.data else [])
        if argv[0] == b"SISMEMBER":
            return b":%d\r\n" % (self.data.get(argv[1]) == argv[2])
        if argv[0] == b"BLPOP":
            self.is_down = self.fails_after_pop
            return array(map(bulk, (argv[1], self.data.pop(argv[1])))) if argv[1] in self.data else b"*-1\r\n"
        if argv[0] in (b"CLIENT", b"HSET", b"LREM", b"OBJECT", b"SELECT", b"WATCH"):
            return b"+OK\r\n"
        return super()._plain(argv)


class Driver:
    def __init__(self, node, core, deliver):
        self._node = node
        self._core = core
        self._deliver = deliver
        self._open = {}
        self._unread = []

    def wake(self):
        pass

    def pause(self, pauses):
        pass

    def stop(self):
        self._core.close()

    def turn(self, now):
        core = self._core
        while self._node.is_down and self._open:
            core.lost(self._open.popitem()[0], "killed", now)
        while self._unread and now >= self._unread[0][0]:
            self._answer(*self._unread.pop(0)[1:], now)
        core.tick(now)
        while actions := core.actions(now):
            for action in actions:
                self._perform(action, now)
        self._deliver(core.finished())

    def _perform(self, action, now):
        match action:
            case Connect(number) if self._node.is_down:
                self._core.connect_failed(number, "refused", now)
            case Connect(number):
                self._open[number] = CommandParser(), Conversation()
                self._core.connected(number, now)
            case Close(number):
                self._open.pop(number, None)
            case Send(number, data) if self._node.is_slow or self._unread:
                self._unread.append((now + LAG_SECONDS, number, self._open[number], data))
            case Send(number, data):
                self._answer(number, self._open[number], data, now)

    def _answer(self, number, connection, data, now):
        parser, conversation = connection
        for taken in map(conversation.take, parser.feed(data)):
            reply = taken if isinstance(taken, bytes) else self._node.run(*taken)
            if not self._node.is_down:
                self._core.received(number, reply, now)


class ModelProxy:
    def __init__(self, for_workers=False, timeout=inf, resend_guard=True):
        self.node = Node()
        self.events = []
        self._now = 1.0
        self._drivers = []
        self._programs = []
        upstreams = Upstreams([("node", 1)], timeout, False, random.Random(1), lambda: self._now, self._drive)
        self.clients = Clients(upstreams, for_workers, resend_guard, self._log)

    def _log(self, event, **fields):
        self.events.append((event, fields))

    @property
    def lost_pops(self):
        return [fields["reason"] for event, fields in self.events if event == "pop-lost"]

    def _drive(self, core, deliver):
        self._drivers.append(Driver(self.node, core, deliver))
        return self._drivers[-1]

    def connect(self):
        self._programs.append(Program(self))
        return self._programs[-1]

    def run(self, seconds):
        for _ in range(round(seconds / STEP_SECONDS)):
            self._now += STEP_SECONDS
            for driver in self._drivers:
                driver.turn(self._now)
            if self.clients.resends is not None:
                self.clients.resends.sweep(self._now)
            for program in self._programs:
                program.client.sweep(self._now)


class Program:
    def __init__(self, proxy):
        self.client = ProxyClient(proxy.clients, self)
        self.is_connected = True
        self._proxy = proxy
        self._received = b""

    def ask(self, *commands, seconds=0.5):
        self.client.feed(encoded(*commands))
        return self.read(seconds)

    def read(self, seconds=1.5):
        """Let time pass, and return what has arrived."""
        self._proxy.run(seconds)
        received = self._received
        self._received = b""
        return received

    def write(self, data):
        self._received += data

    def close(self):
        self.is_connected = False

    def has_unread_end(self):
        return False

    def progressed(self):
        pass
