"""The files in a directory that `--certs` names, as `balsadb certs` writes them."""

from __future__ import annotations

import os
from typing import Final

from balsadb.errors import UsageError

CERTS_VARIABLE: Final = "BALSADB_CERTS"
FILES: Final = {
    "tls_ca": "ca.pem",
    "tls_cert": "cert.pem",
    "tls_key": "key.pem",
    "peer_tls_ca": "peer-ca.pem",
    "peer_tls_cert": "peer-cert.pem",
    "peer_tls_key": "peer-key.pem",
    "password_file": "password",
}
"""The file for each setting."""


def find_files(directory: str, *needed: str) -> dict[str, str]:
    """Return the paths of the files, by setting. Raises UsageError if a `needed` one is missing."""
    paths = {setting: os.path.join(directory, name) for setting, name in FILES.items()}
    found = {setting: path for setting, path in paths.items() if os.path.lexists(path)}
    for setting in needed:
        if setting not in found:
            raise UsageError(
                f"--certs {directory}: there is no {FILES[setting]} in it; name a directory that "
                "balsadb certs has made for this node or client, such as certs/db1 or certs/client"
            )
    return found
