"""The settings of a proxy."""

from __future__ import annotations

import os
import stat
from dataclasses import dataclass
from math import inf
from pathlib import Path

from balsadb.client.config.tls import Tls, TlsSetting
from balsadb.client.core.call import Address
from balsadb.daemon import open_files
from balsadb.util.address import is_loopback, parse_address


@dataclass(frozen=True)
class ProxyConfig:
    """The settings of `balsadb proxy`."""

    servers: list[Address]
    listen: str
    """HOST:PORT, or the path of a Unix socket."""
    http_listen: str | None = None
    tls: TlsSetting = None
    timeout: float = inf
    max_clients: int = open_files.CLIENTS_WANTED
    insecure: bool = False
    for_workers: bool = False
    resend_guard: bool = True

    @property
    def socket_path(self) -> str | None:
        """The path of the Unix socket; None for TCP."""
        return self.listen if os.sep in self.listen else None

    @property
    def needs_password(self) -> bool:
        """Tell whether other machines can connect, so that only nodes with a password may be served."""
        is_local = self.socket_path is not None or is_loopback([parse_address(self.listen, "--listen")])
        return not (is_local or self.insecure)

    @property
    def presented_tls(self) -> TlsSetting:
        """`tls` without its certificate, if that would be lent to every user of this machine."""
        path = self.socket_path
        if not isinstance(self.tls, Tls) or self.insecure or (path is not None and _is_private(path)):
            return self.tls
        return Tls(self.tls.ca)


def _is_private(path: str) -> bool:
    """Tell whether the umask or a directory keeps other users from a new Unix socket."""
    os.umask(umask := os.umask(0o077))
    directories = [one for one in Path(path).resolve().parents if os.path.exists(one)]
    return bool(umask & stat.S_IWOTH) or not all(one.stat().st_mode & stat.S_IXOTH for one in directories)
