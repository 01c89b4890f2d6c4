"""Keep a suite from connecting to anything but the server under test.

Every Python process of a suite's environment loads this first, by a .pth file. The ports that suites have in
their source (SUITE_FIXED_PORTS) lead to the server (SUITE_PORT). Beside it a process reaches only the sockets
on which it listens itself. All else is refused, also when the variables are lost: suites empty the Redis that
they find. This covers Python's `socket` module, so a suite's environment must not have uvloop.
"""

import errno
import os
import socket
import weakref

LOOPBACK = ("127.0.0.1", "localhost")
PORT = int(os.environ.get("SUITE_PORT", "0"))
SERVER_PORTS = {PORT, *map(int, os.environ.get("SUITE_FIXED_PORTS", "").split())} if PORT else set()
NODE_PORTS = set(map(int, os.environ.get("SUITE_NODE_PORTS", "").split()))
"""The ports of all nodes, if the server under test is a cluster. `failover_plugin` adds those of its own."""

_listeners = weakref.WeakSet()
_listen, _connect, _connect_ex = socket.socket.listen, socket.socket.connect, socket.socket.connect_ex
_getaddrinfo = socket.getaddrinfo


def _destination(address):
    """Return where a connection to an address goes, or None if it is refused."""
    own = [listener.getsockname() for listener in list(_listeners) if listener.fileno() >= 0]
    if not isinstance(address, tuple):
        return address if address in own else None
    host, port = address[:2]
    if host not in LOOPBACK:
        return None
    if port in NODE_PORTS or ("127.0.0.1", port) in own or ("0.0.0.0", port) in own:
        return address
    return ("127.0.0.1", PORT) if port in SERVER_PORTS else None


def listen(self, *backlog):
    _listen(self, *backlog)
    _listeners.add(self)


def connect(self, address):
    destination = _destination(address)
    if destination is None:
        raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
    _connect(self, destination)


def connect_ex(self, address):
    destination = _destination(address)
    return errno.ECONNREFUSED if destination is None else _connect_ex(self, destination)


def getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
    """Resolve no name but localhost, and that to the address on which the server listens."""
    if host == "localhost":
        host = "127.0.0.1"
    return _getaddrinfo(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)


socket.socket.listen, socket.socket.connect, socket.socket.connect_ex = listen, connect, connect_ex
socket.getaddrinfo = getaddrinfo
