"""What the kernel knows about connections."""

from __future__ import annotations

import ctypes
import select
import socket
import struct
import time

import pytest

from balsadb.daemon import sockets

SO_ATTACH_FILTER = 26
SO_DETACH_FILTER = 27


def cut_off(connection: socket.socket) -> None:
    """Have the kernel drop whatever arrives for a connection, as a broken network would."""
    take_nothing = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    program = struct.pack("HP", 1, ctypes.addressof(take_nothing))
    connection.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


@pytest.mark.long
@pytest.mark.needs("Linux")
def test_a_silent_client_outlives_lost_probes_and_one_that_is_gone_does_not(monkeypatch):
    monkeypatch.setattr(sockets, "KEEPALIVE_PROBES", 4)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        sockets.keep_alive(listening, idle_s=1, interval_s=1)
        with socket.create_connection(listening.getsockname()) as client, listening.accept()[0] as accepted:
            cut_off(client)
            time.sleep(2.5)  # two probes are lost
            client.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
            assert not select.select([accepted], [], [], 4)[0], "the kernel has given it up"
            accepted.sendall(b"here")
            assert client.recv(4) == b"here"
            cut_off(client)
            assert select.select([accepted], [], [], 15)[0]
            with pytest.raises(TimeoutError):
                accepted.recv(1)
