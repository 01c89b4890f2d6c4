"""A link with a delay between two sites of a `Network`. The kernel's own `netem` is often missing.

As a program, it carries the frames between two TAP devices, until its standard input ends.
"""

from __future__ import annotations

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress

ENDS = ("wan-near", "wan-far")
TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002


class Wan:
    """Moves the machines `far` of a network to a second site, `delay` seconds away in each direction."""

    def __init__(self, network, far, delay):
        self._switch = switch = network.switch
        command = switch.inside(sys.executable, __file__, str(delay))
        self._relay = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._relay.stdout.readline() == b"made\n"
        switch.run(
            "ip link add far type bridge && ip link set far up && ip link set wan-near master switch up"
        )
        for number, name in enumerate(network.machines, 1):
            if name in far:
                switch.run(f"ip link set port{number} master far")
        self.mend()

    def cut(self):
        """Drop all frames, without a word to either site."""
        self._switch.run("ip link set wan-far nomaster")

    def mend(self):
        self._switch.run("ip link set wan-far master far up")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._relay.communicate()


def relay(delay):
    near, far = (os.open("/dev/net/tun", os.O_RDWR) for _ in ENDS)
    for end, name in zip((near, far), ENDS, strict=True):
        fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH", name.encode(), TAP_WITHOUT_HEADER))
    print("made", flush=True)
    held = deque()
    while True:
        wait = max(0, held[0][0] - time.monotonic()) if held else None
        for end in select.select([0, near, far], [], [], wait)[0]:
            if end == 0:
                return
            held.append((time.monotonic() + delay, far if end == near else near, os.read(end, 65_536)))
        while held and held[0][0] <= time.monotonic():
            with suppress(OSError):  # the device is not up yet
                os.write(*held.popleft()[1:])


if __name__ == "__main__":
    relay(float(sys.argv[1]))
