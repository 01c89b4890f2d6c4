"""Several machines on one: each has a network and a table of hosts of its own, and all are on one switch.

Addresses and names exist in these namespaces alone, which end with this process, however that ends.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from installed import lacks, require

NET = "10.77.0"


class Namespace:
    """A network without any other in it, and mounts that no other process sees."""

    def __init__(self) -> None:
        self._holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-c", "ip link set lo up && echo made && exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._holder.stdout is not None
        assert self._holder.stdout.readline() == b"made\n"
        self.pid = self._holder.pid

    def inside(self, *command: str) -> list[str]:
        """Return the command line that runs a command in here, as the same process."""
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", *command]

    def run(self, command: str) -> None:
        """Run a line of a shell in here."""
        subprocess.run(self.inside("sh", "-euc", command), check=True, stdin=subprocess.DEVNULL)

    def close(self) -> None:
        """End it, once nothing runs in it any more."""
        self._holder.communicate()


class Network:
    """Machines by name."""

    def __init__(
        self, names: Sequence[str], directory: Path, *, like_debian: bool = False, ipv6: bool = False
    ) -> None:
        """`directory` takes the tables of hosts. On Debian, a machine's own name is 127.0.1.1 there.

        With `ipv6` the machines have no IPv4 address.
        """
        require("ip")
        if os.geteuid() != 0:
            lacks("root")
        self.switch = Namespace()
        self.switch.run("ip link add switch type bridge && ip link set switch up")
        self.machines = {name: Namespace() for name in names}
        hosts = "127.0.0.1 localhost\n"
        net, suffix = ("fd77::", "/64 nodad") if ipv6 else (f"{NET}.", "/24")
        self.addresses = {name: f"{net}{number}" for number, name in enumerate(names, 1)}
        hosts += "".join(f"{address} {name}\n" for name, address in self.addresses.items())
        (directory / "hosts").write_text(hosts)
        for number, (name, machine) in enumerate(self.machines.items(), 1):
            table = directory / (f"hosts-of-{name}" if like_debian else "hosts")
            if like_debian:
                table.write_text(hosts.replace(f"{NET}.{number} ", "127.0.1.1 "))
            self.switch.run(
                f"ip link add port{number} type veth peer name eth0 netns {machine.pid}"
                f" && ip link set port{number} master switch up"
            )
            machine.run(
                f"ip address add {net}{number}{suffix} dev eth0 && ip link set eth0 up"
                f" && mount --bind '{table}' /etc/hosts"
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for namespace in (*self.machines.values(), self.switch):
            namespace.close()
