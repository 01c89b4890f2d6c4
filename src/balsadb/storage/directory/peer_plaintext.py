"""The file `PEER-PLAINTEXT`, which records that a node has talked to other servers without TLS.

A node with a certificate accepts plaintext only while the file exists. Otherwise an attacker could force a
restarted node back to plaintext by cutting its TLS handshakes.
"""

from __future__ import annotations

from balsadb.storage.directory.datadir import PEER_PLAINTEXT
from balsadb.storage.io.files import Files


def is_allowed(directory: str, files: Files) -> bool:
    """Tell whether the file exists."""
    return files.exists(f"{directory}/{PEER_PLAINTEXT}")


def allow(directory: str, files: Files, is_wanted: bool) -> None:
    """Create or remove the file durably. Raises StorageError."""
    if is_allowed(directory, files) == is_wanted:
        return
    if is_wanted:
        files.open(f"{directory}/{PEER_PLAINTEXT}", create=True).close()
    else:
        files.remove(f"{directory}/{PEER_PLAINTEXT}")
    files.sync_directory(directory)
