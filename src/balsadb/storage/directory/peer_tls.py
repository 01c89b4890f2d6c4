"""The file `PEER-TLS`, which records that a node accepts other servers only with TLS.

Without it, an attacker could force a restarted node back to plaintext by cutting its TLS handshakes.
"""

from __future__ import annotations

from balsadb.storage.directory.datadir import PEER_TLS
from balsadb.storage.io.files import Files


def is_required(directory: str, files: Files) -> bool:
    """Tell whether the file exists."""
    return files.exists(f"{directory}/{PEER_TLS}")


def require(directory: str, files: Files, is_wanted: bool) -> None:
    """Create or remove the file durably. Raises StorageError."""
    if is_required(directory, files) == is_wanted:
        return
    if is_wanted:
        files.open(f"{directory}/{PEER_TLS}", create=True).close()
    else:
        files.remove(f"{directory}/{PEER_TLS}")
    files.sync_directory(directory)
