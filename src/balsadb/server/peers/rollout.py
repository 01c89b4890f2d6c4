"""Decides at a node's start whether its peers may still do without TLS."""

from __future__ import annotations

from balsadb.errors import StorageError
from balsadb.server.peers.trust import PeerTrust
from balsadb.server.runtime.failure import stop_process
from balsadb.server.telemetry.event_log import event_log
from balsadb.storage.directory import peer_tls
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.io.files import Files


def turn_on_peer_tls(trust: PeerTrust, directory: DataDirectory, files: Files) -> None:
    """Let a node that may have run without certificates reach the members that still do.

    These must prove the shared secret. Raises StorageError.
    """
    may_wait = trust.secrets is not None and directory.meta.boot > 1
    if trust.certificates is None or not may_wait or peer_tls.is_required(directory.path, files):
        peer_tls.require(directory.path, files, trust.certificates is not None)
        return

    def done() -> None:
        try:
            peer_tls.require(directory.path, files, True)
        except StorageError as error:
            stop_process(str(error))
        event_log.say("peer-tls", message="all members speak TLS")

    event_log.say("peer-tls", message="members without TLS are accepted until all have a certificate")
    trust.turn_on(done)
