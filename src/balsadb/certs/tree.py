"""The directory of `balsadb certs`: the CAs in `authority/`, and a directory for each node and client."""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Final

from balsadb.certs.authority import CA_DAYS, Identity, host_names, issue, uri_names
from balsadb.errors import UsageError
from balsadb.util.address import is_ip_address
from balsadb.util.certs_directory import FILES

AUTHORITY: Final = "authority"
ANY_ID: Final = "any"
LOCAL_NAMES: Final = "localhost", "127.0.0.1", "::1"
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]*")
_NODE_URI: Final = "balsadb://node/"
_PREFIXES: Final = "", "peer_"
"""Of the settings for the client port, and for the peer port. Each has a CA of its own."""


def split_hosts(text: str) -> list[str]:
    """Split a node's names, such as `db1,10.0.0.1`. Raises UsageError."""
    hosts = [host.strip() for host in text.split(",")]
    for host in hosts:
        if not (is_ip_address(host) or _NAME.fullmatch(host)) or host == AUTHORITY:
            raise UsageError(f"{host!r} is no host name or IP address; write it without a port")
    return hosts


class Tree:
    """The certificates of one cluster."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def create(self, with_password: bool) -> None:
        """Make both CAs, and the cluster's password."""
        files = {"password_file": secrets.token_hex(32).encode()} if with_password else {}
        for prefix, title in zip(_PREFIXES, ("clients", "peers"), strict=True):
            ca = issue(f"balsadb {title} {secrets.token_hex(4)}", (), CA_DAYS, None)
            files |= {f"{prefix}tls_cert": ca.certificate_pem, f"{prefix}tls_key": ca.key_pem}
        self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._write(self._new(AUTHORITY), files)

    def add_node(self, hosts: Sequence[str], node: str | None, days: int) -> tuple[Path, str]:
        """Make a node's directory; return it and the node's id: by default the next one, or `ANY_ID`."""
        ids = self._node_ids()
        node = node or (ANY_ID if ANY_ID in ids else str(max(map(int, ids), default=0) + 1))
        if node in ids and node != ANY_ID:
            raise UsageError(
                f"{ids[node]} has the certificate of node {node} already; an id is used only once"
            )
        files = self._files("", issue(hosts[0], host_names([*hosts, *LOCAL_NAMES]), days, self._ca("")))
        peer = issue(f"balsadb node {node}", uri_names(f"{_NODE_URI}{node}"), days, self._ca("peer_"))
        return self._write(self._new(hosts[0]), files | self._files("peer_", peer)), node

    def add_client(self, name: str, days: int) -> Path:
        """Make a client's directory, and return it."""
        files = self._files("", issue(name, (), days, self._ca("")))
        return self._write(self._new(name), files)

    def renew(self, names: Sequence[str], days: int) -> list[Path]:
        """Renew the certificates in some directories, or in all.

        The keys stay, so a running node never finds a certificate beside another one's key.
        """
        cas = {prefix: self._ca(prefix) for prefix in _PREFIXES}
        directories = [self._root / name for name in names] or self._holders()
        renewed: dict[Path, dict[str, bytes]] = {directory: {} for directory in directories}
        for directory, files in renewed.items():
            for prefix in _PREFIXES if (directory / FILES["peer_tls_cert"]).exists() else _PREFIXES[:1]:
                old = _read(directory, prefix)
                title = str(next(iter(old.certificate.subject)).value)
                files[f"{prefix}tls_cert"] = issue(
                    title, old.names, days, cas[prefix], old.key
                ).certificate_pem
        return [self._write(directory, files) for directory, files in renewed.items()]

    def cas_end(self) -> datetime:
        """Return when the first of the CAs expires, and with it all certificates."""
        return min(self._ca(prefix).certificate.not_valid_after_utc for prefix in _PREFIXES)

    def _ca(self, prefix: str) -> Identity:
        if not (self._root / AUTHORITY).is_dir():
            raise UsageError(f"{self._root} has no {AUTHORITY}/; name the directory of balsadb certs init")
        return _read(self._root / AUTHORITY, prefix)

    def _files(self, prefix: str, identity: Identity) -> dict[str, bytes]:
        password = self._root / AUTHORITY / FILES["password_file"]
        return {
            f"{prefix}tls_ca": self._ca(prefix).certificate_pem,
            f"{prefix}tls_cert": identity.certificate_pem,
            f"{prefix}tls_key": identity.key_pem,
            **({"password_file": password.read_bytes()} if password.exists() else {}),
        }

    def _holders(self) -> list[Path]:
        found = sorted(file.parent for file in self._root.glob(f"*/{FILES['tls_cert']}"))
        return [directory for directory in found if directory.name != AUTHORITY]

    def _node_ids(self) -> dict[str, Path]:
        nodes = [one for one in self._holders() if (one / FILES["peer_tls_cert"]).exists()]
        return {
            name.value.removeprefix(_NODE_URI): one for one in nodes for name in _read(one, "peer_").names[:1]
        }

    def _new(self, name: str) -> Path:
        directory = self._root / name
        try:
            directory.mkdir(mode=0o700)
        except FileExistsError:
            raise UsageError(f"{directory} exists already, and was left as it is") from None
        return directory

    def _write(self, directory: Path, files: Mapping[str, bytes]) -> Path:
        """Replace each file atomically, since a running node may read it."""
        for setting, content in files.items():
            temporary = directory / f".{FILES[setting]}.new"
            with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(directory / FILES[setting])
        return directory


def _read(directory: Path, prefix: str) -> Identity:
    certificate, key = (directory / FILES[f"{prefix}tls_{part}"] for part in ("cert", "key"))
    try:
        return Identity.read(certificate.read_bytes(), key.read_bytes())
    except ValueError, TypeError:
        raise UsageError(f"{certificate} and {key} are not as balsadb certs has written them") from None
