"""Decides at a node's start whether its peers may still do without TLS."""

from __future__ import annotations

from balsadb.daemon.event_log import event_log
from balsadb.errors import StorageError
from balsadb.server.peers.trust import PeerTrust, Secrets
from balsadb.server.runtime.failure import stop_process
from balsadb.storage.directory import peer_plaintext
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.io.files import Files


def turn_on_peer_tls(trust: PeerTrust, directory: DataDirectory, files: Files) -> None:
    """Let a node that has run without certificates reach the members that still do.

    These must prove the shared secret. Raises StorageError.
    """
    if trust.certificates is None or trust.secrets is None:
        peer_plaintext.allow(directory.path, files, isinstance(trust.secrets, Secrets))
        return
    if not peer_plaintext.is_allowed(directory.path, files):
        return

    def done() -> None:
        try:
            peer_plaintext.allow(directory.path, files, False)
        except StorageError as error:
            stop_process(str(error))
        event_log.say("peer-tls", message="all members speak TLS")

    event_log.say("peer-tls", message="members without TLS are accepted until all have a certificate")
    trust.turn_on(done)
