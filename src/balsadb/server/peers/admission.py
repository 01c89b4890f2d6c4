"""Which nodes may talk to this one as members, and whether this one may vote (rule W5).

Every peer connection starts with a handshake (`Hello`, then `Welcome` or `Refused`). Each node durably
records the other's node id and store id in the file `META`. A node with a new data directory may vote only
once **all** other initial members have confirmed that they never saw another store id for its node id. That
proves that the directory does not replace a lost one that had already voted or acknowledged entries. So the
first start needs all initial members to be up once, and later starts do not.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable

import msgspec

from balsadb.errors import StorageError
from balsadb.kv.protocol.batch import FORMAT_VERSION
from balsadb.kv.protocol.features import OLDEST_SERVED, first_release
from balsadb.raft.types import NodeId
from balsadb.replica.cluster.identity import stranger
from balsadb.replica.replica import Replica
from balsadb.server.peers.copies import Copies, Identification
from balsadb.server.runtime.failure import stop_process
from balsadb.storage.directory.datadir import DataDirectory, Meta
from balsadb.version import __version__
from balsadb.wire.frame import PROTOCOL_VERSION, Hello, Refused, Welcome
from balsadb.wire.handshake import MESSAGES, NO_STORE

IDENTITIES_MAX = 1024
"""Limit on the nodes for which handshake data (store id, client address, feature level) is kept in memory. It
bounds the memory taken by nodes that are not in this node's configuration."""


ONE_ALONE = (
    "Let one process alone run, from the newest directory, and remove the copy: neither knows what the other "
    "one has promised"
)


class Admission:
    """Accepts or refuses peer handshakes, and records the peers' identities in `META`."""

    def __init__(
        self, replica: Replica, directory: DataDirectory, cluster_digest: bytes, peer_address: str = ""
    ) -> None:
        """`peer_address` is where the other servers reach this one."""
        self._peer_address = peer_address
        self._replica = replica
        self._directory = directory
        self._cluster_digest = cluster_digest
        self._confirmed: set[NodeId] = set()
        """Initial members that have confirmed that they never saw another store id for this node's id."""
        self._process = secrets.token_bytes(16)
        self.copies = Copies()
        self.on_doubt: Callable[[NodeId], None] = _ignore
        """Called with a node that may be running twice, to reconnect and see which process answers at its
        address."""
        self._update_eligibility()

    def hello(self, target: NodeId, purpose: int = MESSAGES) -> Hello:
        """Build the `Hello` that opens the handshake with `target`."""
        meta, replica = self._directory.meta, self._replica
        return Hello(
            protocol_version=PROTOCOL_VERSION,
            cluster_id=self._cluster_id(),
            cluster_digest=self._cluster_digest,
            node_id=replica.view.id,
            target_id=target,
            store_id=meta.store_id,
            boot=meta.boot,
            client_address=replica.identities[replica.view.id][1],
            admitted=meta.admitted,
            purpose=purpose,
            peer_address=self._peer_address,
            batch_format=FORMAT_VERSION,
            process=self._process,
        )

    def answer(self, hello: Hello) -> Welcome | Refused:
        """Accept or refuse the `Hello` of a node that has connected to this one."""
        if hello.cluster_id in self._replica.configuration.former:
            # The sender still has the cluster id from before `balsadb recover` (rule M4). Check this first,
            # because only this refusal tells the sender that it is removed. Nodes with the old id that keep
            # running could form a majority of the old cluster and serve obsolete data.
            return Refused(self._outdated(hello.node_id, hello.cluster_id), hello.cluster_id)
        reason = self._objection(hello)
        if reason is not None:
            return Refused(reason)
        reason = self._meet(hello.node_id, hello.store_id, hello.client_address)
        if reason is not None:
            gone = hello.node_id in self._replica.view.gone and hello.cluster_id == self._cluster_id()
            return Refused(reason, self._cluster_id() if gone else b"")
        refusal = self._refuse_copy(hello)
        if refusal is not None:
            return refusal
        self._note_level(hello.node_id, hello.batch_format)
        replica = self._replica
        return Welcome(
            node_id=replica.view.id,
            store_id=self._directory.meta.store_id,
            cluster_id=self._cluster_id(),
            client_address=replica.identities[replica.view.id][1],
            never_met_other=True,
            batch_format=FORMAT_VERSION,
            boot=self._directory.meta.boot,
            process=self._process,
        )

    def welcomed(self, target: NodeId, welcome: Welcome) -> str | None:
        """Handle `target`'s answer to our hello; return why the connection is unusable, or None."""
        if welcome.node_id != target:
            return (
                f"node {welcome.node_id} answers at the address of node {target}; correct --cluster or --dial"
            )
        reason = (
            self._level_objection(target, welcome.batch_format)
            or self._cluster_objection(welcome.cluster_id)
            or self._meet(target, welcome.store_id, welcome.client_address)
        )
        if reason is None:
            self.copies.reached(target, welcome)
            self._note_level(target, welcome.batch_format)
        if reason is None and welcome.never_met_other:
            self._confirmed.add(target)
            self._update_eligibility()
        return reason

    def refused(self, refusal: Refused) -> str:
        """Handle a refusal of our hello, and return its reason.

        If the refusal says that this node was removed, it stops taking part in Raft (rule M1). If it says
        that this process is a duplicate, the process exits (rule W5).
        """
        if refusal.copy:
            stop_process(f"{refusal.reason}. {ONE_ALONE}")
        if refusal.removed_from and refusal.removed_from == self._cluster_id():
            self._replica.note_removed()
        return refusal.reason

    def configuration_changed(self) -> None:
        """Update this node's eligibility to vote, and save the cluster id in `META` once it is known."""
        self._update_eligibility()
        cluster_id = self._replica.configuration.cluster_id
        if cluster_id and cluster_id != self._directory.meta.cluster_id:
            self._write_meta(msgspec.structs.replace(self._directory.meta, cluster_id=cluster_id))

    # ---------------------------------------------------------------- inside

    def _refuse_copy(self, hello: Hello) -> Refused | None:
        """Return a refusal if the `Hello` may come from a second process of a running node (rule W5)."""
        node, identified = hello.node_id, self.copies.judge(hello, self._replica.now_ms)
        if identified is Identification.NODE:
            return None
        if identified is Identification.UNSURE:
            self.on_doubt(node)
            return Refused(f"node {node} seems to be connected as another process; it is being called")
        return Refused(
            f"node {node} runs twice, or an old copy was put back: this is start {hello.boot} of its data "
            f"directory, and start {self.copies.boot_of(node)} was reached at its address as another process",
            copy=True,
        )

    def _note_level(self, node: NodeId, level: int) -> None:
        levels = self._replica.levels
        if len(levels) < IDENTITIES_MAX or node in levels:
            levels[node] = level

    def _cluster_id(self) -> bytes:
        return self._replica.configuration.cluster_id or self._directory.meta.cluster_id

    def _objection(self, hello: Hello) -> str | None:
        me = self._replica.view.id
        if hello.protocol_version != PROTOCOL_VERSION:
            return (
                f"node {me} (BalsaDB {__version__}) speaks peer protocol {PROTOCOL_VERSION}, and node "
                f"{hello.node_id} speaks {hello.protocol_version}; docs/compatibility.md says which versions "
                "of BalsaDB go together"
            )
        if hello.target_id != me:
            return f"this is node {me}, not node {hello.target_id}; correct --cluster or --dial"
        if hello.node_id == me:
            return f"node {me} is another process already; ids must be unique"
        if reason := self._level_objection(hello.node_id, hello.batch_format):
            return reason
        named = hello.cluster_id and self._cluster_id()
        if not named and hello.cluster_digest != self._cluster_digest:
            # `cluster_digest` is a hash of `--cluster` and of the backup that a node was restored from. It is
            # compared unless both nodes have a cluster id. A node without one may have been restored (rule
            # M4) at an old member's address, and must not exchange store ids with the old cluster.
            return (
                "the --cluster texts of the two nodes differ, or the backups that they were restored from; "
                "both must be the same on every node"
            )
        return self._cluster_objection(hello.cluster_id)

    def _level_objection(self, node: NodeId, supported: int) -> str | None:
        level = max(self._replica.view.features.level, OLDEST_SERVED)
        if supported < level:
            return (
                f"node {node} runs an older BalsaDB, and feature level {level} needs {first_release(level)} "
                "or later; upgrade that node"
            )
        return None

    def _outdated(self, node: NodeId, cluster_id: bytes) -> str:
        former = self._replica.configuration.former
        return (
            f"node {node} belongs to the cluster as it was before recovery {former.index(cluster_id) + 1} "
            f"({cluster_id.hex()}, now {self._cluster_id().hex()}); what it holds counts no more: empty its "
            "directory and let it join under a new id (balsadb serve --join)"
        )

    def _cluster_objection(self, cluster_id: bytes) -> str | None:
        mine = self._cluster_id()
        if cluster_id and mine and cluster_id != mine:
            return f"the nodes belong to different clusters ({mine.hex()} and {cluster_id.hex()})"
        return None

    def _meet(self, node: NodeId, store_id: bytes, client_address: str) -> str | None:
        """Check a node's store id against the log and `META`, and record it; return any reason to refuse."""
        configuration = self._replica.view.latest_configuration
        if self._cluster_id() and configuration.member(node) is None and node not in self._replica.view.gone:
            # Accept a node that is missing from our configuration, because our log may be lagging (rule M1).
            # If the node is a voter, refusing it could keep it from ever being elected. Checking its store id
            # is left to the members that have it in their configuration.
            if store_id != NO_STORE and len(self._replica.identities) < IDENTITIES_MAX:
                self._replica.identities[node] = (store_id, client_address)
            return None
        reason = stranger(configuration, node, store_id)
        if reason is not None:
            return reason
        meta = self._directory.meta
        met = meta.met.get(node)
        if met is None:
            # Save the peer's store id before welcoming the peer, so that a replaced disk is noticed even
            # after this node restarts.
            self._write_meta(msgspec.structs.replace(meta, met={**meta.met, node: store_id}))
        elif met != store_id:
            return (
                f"node {node} came with another data directory before; "
                "put that one back, or replace the node with a new one under a new id"
            )
        self._replica.identities[node] = (store_id, client_address)
        return None

    def _write_meta(self, meta: Meta) -> None:
        """Replace `META`, or stop the process: a node must not continue after a disk failure (rule W4)."""
        try:
            self._directory.update_meta(meta)
        except StorageError as error:
            stop_process(str(error))

    def _update_eligibility(self) -> None:
        meta = self._directory.meta
        if not meta.admitted:
            if not self._known_by_the_log() and not self._confirmed_by_all():
                self._replica.set_eligible(False)
                return
            self._write_meta(msgspec.structs.replace(meta, admitted=True))
        self._replica.set_eligible(True)

    def _known_by_the_log(self) -> bool:
        """Tell whether this node joined an existing cluster and the configuration records its store id.

        Such a node may vote. Its id was never used before, and a learner is promoted only after its store id
        is recorded, so no other data directory can have voted under this id.
        """
        meta = self._directory.meta
        member = self._replica.view.latest_configuration.member(meta.node_id)
        return meta.joined and member is not None and member.store_id == meta.store_id

    def _confirmed_by_all(self) -> bool:
        """Tell whether all other initial members confirmed that they saw no other store id for this node."""
        view, meta = self._replica.view, self._directory.meta
        others = {member for member in view.latest_configuration.voters if member != view.id}
        return not meta.joined and others <= self._confirmed


def _ignore(_: NodeId) -> None:
    """Do nothing; the default for `on_doubt` until `Peers` sets it."""
