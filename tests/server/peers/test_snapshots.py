"""Sending and taking states over real connections, between halves of servers (rules C4, C5)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
from functools import partial
from types import SimpleNamespace

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.replica.view import ReplicaView
from balsadb.server.peers import snapshots
from balsadb.server.peers.calls import PROBE_SECONDS, Calls
from balsadb.server.peers.snapshots import Inbox, SnapshotReceiver, SnapshotSender
from balsadb.server.peers.trust import PeerTrust
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state import transfer
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.state.transfer import Incoming, Outgoing
from balsadb.wire.frame import FrameDecoder, Welcome, encode_handshake, encode_transfer
from balsadb.wire.handshake import PROTOCOL_VERSION, Hello
from balsadb.wire.transfer import Chunk, Installed, Offer, Resume, StateFile
from kit.waiting import until
from kv.conftest import write
from kv.some_log import MEMBERS, SomeLog

LOG = SomeLog(60)
HELLO = Hello(PROTOCOL_VERSION, b"c" * 16, b"d" * 32, 1, 2, b"s" * 16, 7, "10.0.0.1:7001", True, 1)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    """Small pieces, short pauses."""
    monkeypatch.setattr(transfer, "CHUNK_BYTES_MAX", 700)
    monkeypatch.setattr(snapshots, "PAUSE_SECONDS", 0.001)
    monkeypatch.setattr(snapshots, "REST_SECONDS_MAX", 0.0)


class FakeReplica:
    """What the two sides ask of a replica, noted."""

    def __init__(self, base: int = 0, snapshot_index: int = 40, applied: int = 0) -> None:
        self.least = 0
        """Older states are of no use."""
        core = SimpleNamespace(wants=lambda index: index >= self.least, wanted_index=0)
        self.gate = SimpleNamespace(diverged=0)
        self.node = SimpleNamespace(id=1, first_index=base + 1, core=core)
        self.snapshot_index = snapshot_index
        self.machine = SimpleNamespace(applied_index=applied)
        self.view = ReplicaView(self.node, self.machine)
        self.kept: dict[int, int] = {}
        self.ended: list[tuple[int, int]] = []
        self.busy = 0
        """How often an install is not possible yet."""
        self.installed: list[int] = []

    def sending(self, follower, index, size):
        self.kept[follower] = index

    def snapshot_ended(self, follower, index):
        self.kept.pop(follower, None)
        self.ended.append((follower, index))

    def begin_install(self, index):
        self.busy -= 1
        return self.busy < 0 and index > self.machine.applied_index

    def install(self, base, metadata, sessions):
        assert len(sessions) == 0
        self.installed.append(metadata.index)
        self.machine.applied_index = metadata.index
        return True


def driver_of(replica) -> SimpleNamespace:
    return SimpleNamespace(replica=replica, wake=lambda: None)


def state(path, *checkpoints: int) -> StateStore:
    """A state as of the last of these checkpoints."""
    store = StateStore(str(path))
    machine = StateMachine(MEMBERS, store)
    for index in checkpoints:
        go_on(store, machine, index)
    return store


def go_on(store: StateStore, machine: StateMachine, index: int) -> None:
    checkpoint = LOG.apply(machine, index).freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    write(store, checkpoint)
    machine.store.written(checkpoint)


class Sender:
    """The sending half of a server with a state as of entry 40."""

    def __init__(self, path, addresses, **replica) -> None:
        self.store = state(path / "sender", 20, 40)
        self.replica = FakeReplica(**replica)
        self.directory = str(path / "outgoing")
        admission = SimpleNamespace(hello=lambda follower, purpose: HELLO)
        self.checkpoints = checkpoints = SimpleNamespace(store=self.store)
        self.made = Outgoing.make
        self.addresses = addresses
        self.calls = Calls(admission.hello, addresses, PeerTrust())
        self.sender = SnapshotSender(
            driver_of(self.replica),
            checkpoints,
            addresses,
            self.calls.call,
            lambda store, index: self.made(store, f"{self.directory}/{index}"),
            asyncio.get_running_loop(),
        )

    async def send(self, *followers: int, least: int = 0) -> None:
        """Send to these at once, and wait for the end."""
        for follower in followers:
            self.sender.send(follower, least)
        await asyncio.gather(*self.sender._tasks.values(), return_exceptions=True)

    async def close(self) -> None:
        await self.sender.stop()
        self.store.close()

    @property
    def copies(self) -> list[str]:
        return sorted(os.listdir(self.directory)) if os.path.isdir(self.directory) else []


class Receiver:
    """The receiving half, behind a real port."""

    def __init__(self, path, **replica) -> None:
        self.path = path
        self.states = StateDirectory(OsFiles(), str(path / "state"))
        store = StateStore(self.states.current().path)
        self.checkpoints = SimpleNamespace(store=store, begin_anew=lambda: None)
        self.replica = FakeReplica(**replica)
        self.receiver = SnapshotReceiver(
            driver_of(self.replica), self.checkpoints, self.states, partial(Incoming, OsFiles(), str(path))
        )
        self.connections = 0
        self.break_after = 0
        """Frames after which the first connection breaks; 0: it does not."""
        self.inboxes: list[Inbox] = []
        self.greeting: bytes = encode_handshake(Welcome(2, b"t" * 16, b"c" * 16, "", True))

    async def listen(self) -> tuple[str, int]:
        self.server = await asyncio.get_running_loop().create_server(lambda: _Door(self), "127.0.0.1", 0)
        return self.server.sockets[0].getsockname()

    async def close(self) -> None:
        self.server.close()
        for inbox in self.inboxes:
            inbox.close()
            inbox.lost()
        await asyncio.gather(*(inbox._task for inbox in self.inboxes), return_exceptions=True)
        self.checkpoints.store.close()

    def digest(self) -> bytes:
        store = self.checkpoints.store
        return StateMachine((), store, store.metadata).digest()


class _Door(asyncio.Protocol):
    """As `server/peers/connections.py` opens it, without the admission."""

    def __init__(self, receiver: Receiver) -> None:
        self.receiver = receiver
        self.decoder = FrameDecoder()
        self.inbox: Inbox | None = None
        self.frames = 0

    def connection_made(self, transport):
        self.transport = transport
        self.receiver.connections += 1

    def data_received(self, data):
        receiver = self.receiver
        for frame in self.decoder.feed(data):
            if self.inbox is None:
                self.transport.write(receiver.greeting)
                self.decoder.expect_transfer()
                self.inbox = Inbox(receiver.receiver, self.transport)
                receiver.inboxes.append(self.inbox)
                continue
            self.frames += 1
            if receiver.connections == 1 and receiver.break_after and self.frames > receiver.break_after:
                self.transport.abort()
                return
            self.inbox.feed(frame)

    def connection_lost(self, error):
        if self.inbox is not None:
            self.inbox.lost()


def between(tmp_path, act, *, sender=None, receiver=None) -> None:
    """Run `act(sender, receiver)` on a fresh pair."""

    async def run() -> None:
        one = Receiver(tmp_path / "receiver", **(receiver or {}))
        addresses = {2: await one.listen(), 3: ("127.0.0.1", 1)}
        other = Sender(tmp_path, addresses, **(sender or {}))
        try:
            await asyncio.wait_for(act(other, one), 30)
        finally:
            await other.close()
            await one.close()

    (tmp_path / "receiver").mkdir()
    asyncio.run(run())


# ------------------------------------------------------------------------------- the whole way


async def send_until_the_install(sender, receiver) -> None:
    """Begin a transfer that the receiver can't finish until its replica's `busy` is reset."""
    receiver.replica.busy = 10**9
    sender.sender.send(2, 0)
    await until(lambda: 10**9 - receiver.replica.busy >= 3)


def test_a_state_arrives_is_installed_and_both_sides_say_so(tmp_path):
    async def act(sender, receiver):
        await sender.send(2)
        assert sender.replica.ended == [(2, 40)]
        assert sender.replica.kept == {}
        assert receiver.replica.installed == [40]
        assert receiver.digest() == LOG.digest(40)

    between(tmp_path, act)


def test_a_file_system_that_reports_no_size_takes_a_state(tmp_path, monkeypatch):
    async def act(sender, receiver):
        await sender.send(2)
        assert receiver.replica.installed == [40]

    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((4096, 4096, *[0] * 7, 255)))
    between(tmp_path, act)


def test_a_partial_state_is_deleted_once_its_sender_has_stayed_away(tmp_path, monkeypatch):
    async def act(sender, receiver):
        owner, path = object(), receiver.path / transfer.INCOMING
        await receiver.receiver.begin(owner, Outgoing.make(sender.store, f"{sender.directory}/40").offer)
        removing = asyncio.create_task(receiver.receiver.remove_abandoned(str(path)))
        await asyncio.sleep(0.05)
        assert path.exists()
        receiver.receiver.left(owner)
        await until(lambda: not path.exists())
        removing.cancel()

    monkeypatch.setattr(snapshots, "KEEP_SECONDS", 0.01)
    between(tmp_path, act)


def test_both_sides_say_how_far_a_transfer_is_and_nothing_when_it_is_over(tmp_path):
    async def act(sender, receiver):
        seen: dict[str, list[tuple[int, int]]] = {"there": [], "here": []}
        take = receiver.receiver.take

        async def watched(owner, chunk):
            seen["there"].append(sender.sender.progress[2])
            done = await take(owner, chunk)
            if receiver.receiver.progress is not None:
                seen["here"].append(receiver.receiver.progress)
            return done

        receiver.receiver.take = watched
        await sender.send(2)
        length = sender.sender._copy.offer.length
        for progress in seen.values():
            assert progress
            assert progress == sorted(progress)
            assert {whole for _, whole in progress} == {length}
        assert seen["there"][-1][0] <= length
        assert sender.sender.sent_bytes == length
        assert (sender.sender.progress, receiver.receiver.progress) == ({}, None)

    between(tmp_path, act)


@pytest.mark.slow
@pytest.mark.parametrize("frames", [1, 2, 5, 12])
def test_a_connection_that_breaks_is_tried_again_and_goes_on(tmp_path, frames):
    async def act(sender, receiver):
        receiver.break_after = frames
        await sender.send(2)
        assert receiver.connections == 2
        assert sender.replica.ended == [(2, 40)]
        assert receiver.digest() == LOG.digest(40)

    between(tmp_path, act)


def test_a_follower_that_is_as_far_is_sent_nothing(tmp_path):
    async def act(sender, receiver):
        await sender.send(2)
        assert sender.replica.ended == [(2, 45)]
        assert receiver.replica.installed == []
        assert not (tmp_path / "receiver" / "incoming").exists()

    between(tmp_path, act, receiver={"applied": 45})


def test_a_state_that_the_followers_log_does_not_reach_back_to_is_refused(tmp_path, monkeypatch):
    """It would wait for the rest of its life to install it, and the sender for its answer."""
    monkeypatch.setattr("balsadb.server.peers.snapshots.PAUSE_SECONDS", 0.01)

    async def act(sender, receiver):
        receiver.replica.least = 41
        await sender.send(2)
        assert sender.replica.ended == [(2, 0)]
        assert receiver.replica.installed == []

    between(tmp_path, act)


def test_an_install_waits_for_the_checkpoints_under_way(tmp_path):
    async def act(sender, receiver):
        receiver.replica.busy = 5
        await sender.send(2)
        assert receiver.replica.installed == [40]

    between(tmp_path, act)


def test_a_follower_that_got_as_far_by_itself_meanwhile_drops_what_it_received(tmp_path):
    async def act(sender, receiver):
        def gets_on(index):
            receiver.replica.machine.applied_index = 44
            return False

        receiver.replica.begin_install = gets_on
        await sender.send(2)
        assert sender.replica.ended == [(2, 44)]
        assert receiver.replica.installed == []
        assert not (tmp_path / "receiver" / "incoming").exists()
        assert receiver.states.current().installed == 0

    between(tmp_path, act)


# ----------------------------------------------------------------------------------- the sender


def test_a_follower_that_can_not_be_reached_ends_the_sending_after_some_attempts(tmp_path):
    async def act(sender, receiver):
        await sender.send(3)
        assert sender.replica.ended == [(3, 0)]
        assert sender.replica.kept == {}

    between(tmp_path, act)


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_connection_that_closes_between_two_pieces_does_not_end_it_without_a_word(tmp_path, loop):
    """A follower is killed while the next piece is read: then the write is to a closed connection."""
    if loop == "uvloop":
        runner = asyncio.Runner(loop_factory=pytest.importorskip("uvloop").new_event_loop)
    else:
        runner = asyncio.Runner()

    async def run() -> None:
        async def slam(reader, writer):
            await reader.read(100)
            writer.write(encode_handshake(Welcome(2, b"t" * 16, b"c" * 16, "", True)))
            writer.write(encode_transfer(Resume(0, 0)))
            await writer.drain()
            writer.transport.abort()

        server = await asyncio.start_server(slam, "127.0.0.1", 0)
        sender = Sender(tmp_path, {2: server.sockets[0].getsockname()})
        await asyncio.wait_for(sender.send(2), 30)
        assert sender.replica.ended == [(2, 0)]
        assert sender.replica.kept == {}
        server.close()
        await sender.close()

    with runner:
        runner.run(run())


def test_two_answers_that_come_at_once_are_both_taken(tmp_path):
    """A follower that has everything says so, installs it, and says that; both may come together."""

    async def act(sender, receiver):
        async def answer(reader, writer):
            await reader.read(10_000)
            writer.write(encode_handshake(Welcome(2, b"t" * 16, b"c" * 16, "", True)))
            await reader.read(10_000)
            files = len(sender.sender._copy.offer.files)
            writer.write(encode_transfer(Resume(files, 0)) + encode_transfer(Installed(40)))
            await reader.read()
            writer.close()

        async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
            sender.addresses[2] = server.sockets[0].getsockname()
            async with asyncio.timeout(5):
                await sender.send(2)
            assert sender.replica.ended == [(2, 40)]

    between(tmp_path, act)


def test_a_follower_that_lost_power_is_noticed_while_it_is_waited_for(tmp_path):
    """It can't say that it is gone, and while it installs nothing is sent that would find out."""

    async def act(sender, receiver):
        async with sender.calls.call(2) as line:
            connection = line._writer.get_extra_info("socket")
            assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            idle = getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE
            assert connection.getsockopt(socket.IPPROTO_TCP, idle) == PROBE_SECONDS

    between(tmp_path, act)


def test_a_copy_that_can_not_be_made_ends_the_sending(tmp_path):
    async def act(sender, receiver):
        os.symlink("/dev/null", sender.directory)  # no directory can be there
        await sender.send(2)
        assert sender.replica.ended == [(2, 0)]
        assert sender.replica.kept == {}
        os.unlink(sender.directory)

    between(tmp_path, act)


def test_the_log_behind_the_copy_is_kept_from_before_it_is_made_until_the_end(tmp_path):
    """Rule C5."""
    seen = []

    async def act(sender, receiver):
        def watched(store, path):
            seen.append(dict(sender.replica.kept))
            return Outgoing.make(store, path)

        sender.made = watched
        await sender.send(2)
        assert seen == [{2: 40}]

    between(tmp_path, act)


def test_one_copy_serves_all_followers_and_later_attempts(tmp_path):
    """Rule C5: it stays, so that a broken transfer goes on and does not start over."""

    async def act(sender, receiver):
        await sender.send(3)
        before = sender.copies
        inode = os.stat(f"{sender.directory}/40/CURRENT").st_ino
        await sender.send(2)
        assert sender.copies == before == ["40"]
        assert os.stat(f"{sender.directory}/40/CURRENT").st_ino == inode

    between(tmp_path, act)


def test_a_copy_is_still_of_use_while_the_log_begins_right_behind_it(tmp_path):
    """While it is sent the log is let go up to it; a second follower must not take it from the first."""

    async def act(sender, receiver):
        await sender.send(3)
        inode = os.stat(f"{sender.directory}/40/CURRENT").st_ino
        sender.replica.node.first_index = 41
        await sender.send(2)
        assert os.stat(f"{sender.directory}/40/CURRENT").st_ino == inode
        assert receiver.replica.installed == [40]

    between(tmp_path, act)


def test_a_copy_that_the_log_does_not_continue_any_more_is_replaced(tmp_path):
    async def act(sender, receiver):
        await sender.send(3)
        machine = StateMachine((), sender.store, sender.store.metadata)
        go_on(sender.store, machine, 50)
        sender.replica.snapshot_index = 50
        sender.replica.node.first_index = 42
        await sender.send(2)
        assert sender.copies == ["50"]
        assert receiver.replica.installed == [50]
        assert receiver.digest() == LOG.digest(50)

    between(tmp_path, act)


def test_a_copy_that_one_follower_is_being_sent_stays_when_another_one_needs_a_newer(tmp_path):
    async def act(sender, receiver):
        await send_until_the_install(sender, receiver)
        machine = StateMachine((), sender.store, sender.store.metadata)
        go_on(sender.store, machine, 50)
        sender.replica.snapshot_index = 50
        sender.sender.send(3, 45)
        await until(lambda: 3 in sender.sender._copies)
        receiver.replica.busy = 0
        assert (sender.copies, sender.replica.kept) == (["40", "50"], {2: 40, 3: 50})
        await asyncio.gather(*sender.sender._tasks.values())
        await until(lambda: sender.copies == ["50"])
        assert receiver.replica.installed == [40]

    between(tmp_path, act)


def test_a_copy_that_is_too_old_for_a_follower_is_replaced(tmp_path):
    """One that lost its state has a log that begins later than this node's."""

    async def act(sender, receiver):
        await sender.send(3)
        machine = StateMachine((), sender.store, sender.store.metadata)
        go_on(sender.store, machine, 50)
        sender.replica.snapshot_index = 50
        await sender.send(2, least=45)
        assert receiver.replica.installed == [50]

    between(tmp_path, act)


def test_a_copy_that_no_peer_asks_for_is_removed_after_a_while(tmp_path, monkeypatch):
    monkeypatch.setattr(snapshots, "KEEP_SECONDS", 0.01)

    async def act(sender, receiver):
        await sender.send(2)
        await until(lambda: not sender.copies)

    between(tmp_path, act)


def test_a_copy_is_released_on_request_unless_it_is_being_sent(tmp_path):
    async def act(sender, receiver):
        await sender.send(2)
        sender.sender.send(2, 0)
        sender.sender.release()
        await sender.send()
        assert sender.copies == ["40"]
        sender.sender.release()
        await until(lambda: not sender.copies)

    between(tmp_path, act)


def compact_away(sender) -> None:
    """Replace every SST file of the sender's state."""
    go_on(sender.store, StateMachine((), sender.store, sender.store.metadata), 50)
    sender.store._database.compact_range(None, None)


def test_a_transfer_is_aborted_on_request_only_if_its_snapshot_pins_obsolete_files(tmp_path):
    async def act(sender, receiver):
        await send_until_the_install(sender, receiver)
        sender.sender.discard()
        await asyncio.sleep(0.02)
        assert (sender.copies, sender.replica.ended) == (["40"], [])
        compact_away(sender)
        sender.sender.discard()
        await sender.send()
        assert (sender.replica.ended, sender.replica.kept) == ([(2, 0)], {})
        # The new snapshot takes the directory of the old one, while that may still be being deleted.
        await sender.send(3)
        assert sender.copies == ["40"]
        assert sender.sender._copy.pinned_bytes() == 0
        # The aborted transfer had arrived completely, and offers are refused while it is installed.
        receiver.replica.busy = 0
        await receiver.inboxes[0]._task
        await sender.send(2)
        assert receiver.digest() == LOG.digest(50)

    between(tmp_path, act)


@pytest.mark.parametrize(("size", "installed"), [(10**6, 40), (1, 50)])
def test_a_snapshot_is_not_offered_again_after_the_state_has_shrunk(tmp_path, monkeypatch, size, installed):
    async def act(sender, receiver):
        await sender.send(3)
        compact_away(sender)
        usage = sender.store.usage()._replace(state=size)
        monkeypatch.setattr(StateStore, "usage", lambda store: usage)
        await sender.send(2)
        assert receiver.replica.installed == [installed]

    between(tmp_path, act)


def test_a_sending_that_is_under_way_is_not_begun_twice(tmp_path):
    async def act(sender, receiver):
        await sender.send(2, 2, 2)
        assert receiver.connections == 1
        assert sender.replica.ended == [(2, 40)]

    between(tmp_path, act)


def test_stopping_gives_up_what_is_under_way_and_leaves_no_copy(tmp_path):
    async def act(sender, receiver):
        receiver.replica.busy = 10**9
        sender.sender.send(2, 0)
        await until(lambda: receiver.inboxes)
        await sender.sender.stop()
        assert sender.copies == []
        receiver.replica.busy = 0

    between(tmp_path, act)


# --------------------------------------------------------------------------------- the receiver


OTHER = Offer(70, 8, (StateFile("a", 3, 1),))


def test_a_newer_connection_takes_over_from_an_older_one(tmp_path):
    async def act(sender, receiver):
        first, second = SimpleNamespace(close=lambda: closed.append(1)), SimpleNamespace(close=lambda: None)
        closed: list[int] = []
        assert await receiver.receiver.begin(first, OTHER) == Resume(0, 0)
        assert await receiver.receiver.begin(second, OTHER) == Resume(0, 0)
        assert closed == [1]
        with pytest.raises(snapshots.ProtocolError, match="another transfer has begun"):
            await receiver.receiver.take(first, Chunk(0, 0, b"abc"))
        receiver.receiver.left(first)  # its end says nothing about the second one
        with pytest.raises(snapshots.ProtocolError, match="sends 4 bytes of a file of 3"):
            await receiver.receiver.take(second, Chunk(0, 0, b"abcd"))

    between(tmp_path, act)


def test_of_two_offers_at_once_the_later_one_counts(tmp_path):
    async def act(sender, receiver):
        first, second = SimpleNamespace(close=lambda: None), SimpleNamespace(close=lambda: None)
        later = Offer(71, 8, OTHER.files)
        begin = receiver.receiver.begin
        async with receiver.receiver._files:  # or the first might finish before the second begins
            both = asyncio.gather(begin(first, OTHER), begin(second, later), return_exceptions=True)
            await asyncio.sleep(0)
        old, new = await both
        assert isinstance(old, snapshots.ProtocolError)
        assert new == Resume(0, 0)
        assert receiver.receiver._incoming.offer == later

    between(tmp_path, act)


def test_a_late_write_of_a_transfer_that_was_given_up_does_not_reach_the_next_one(tmp_path, monkeypatch):
    """It would change a file that was checked already."""
    real, entered, go = transfer.Incoming.take, threading.Event(), threading.Event()

    def slow(incoming, chunk):
        entered.set()
        go.wait(10)
        real(incoming, chunk)

    monkeypatch.setattr(transfer.Incoming, "take", slow)

    async def act(sender, receiver):
        first, second = SimpleNamespace(close=lambda: None), SimpleNamespace(close=lambda: None)
        await receiver.receiver.begin(first, OTHER)
        late = asyncio.ensure_future(receiver.receiver.take(first, Chunk(0, 0, b"ab")))
        await asyncio.to_thread(entered.wait, 10)
        begun = asyncio.ensure_future(receiver.receiver.begin(second, Offer(71, 8, OTHER.files)))
        await asyncio.wait([begun], timeout=0.1)
        assert not begun.done()
        go.set()
        await asyncio.gather(late, return_exceptions=True)
        assert await begun == Resume(0, 0)

    between(tmp_path, act)


def test_a_transfer_waits_until_the_previous_install_has_removed_the_old_state(tmp_path, monkeypatch):
    """The removal would otherwise delete the directory of the next state too."""
    entered, go = threading.Event(), threading.Event()

    async def act(sender, receiver):
        monkeypatch.setattr(receiver.states, "clean", lambda: (entered.set(), go.wait(10)))
        sender.sender.send(2, 0)
        await asyncio.to_thread(entered.wait, 10)
        begun = asyncio.ensure_future(receiver.receiver.begin(SimpleNamespace(), OTHER))
        await asyncio.wait([begun], timeout=0.1)
        assert not begun.done()
        go.set()
        assert await begun == Resume(0, 0)

    between(tmp_path, act)


def test_a_follower_that_needs_another_state_when_a_transfer_ends_is_sent_one(tmp_path):
    async def act(sender, receiver):
        ended = sender.replica.snapshot_ended

        def ask_again(follower, index):
            ended(follower, index)
            if len(sender.replica.ended) == 1:
                sender.sender.send(follower, 0)

        sender.replica.snapshot_ended = ask_again
        await sender.send(2)
        await asyncio.gather(*sender.sender._tasks.values())
        assert sender.replica.ended == [(2, 40), (2, 40)]

    between(tmp_path, act)


def test_a_piece_without_an_offer_is_refused(tmp_path):
    async def act(sender, receiver):
        owner = SimpleNamespace(close=lambda: None)
        with pytest.raises(snapshots.ProtocolError):
            await receiver.receiver.take(owner, Chunk(0, 0, b"abc"))

    between(tmp_path, act)


def test_damage_on_the_way_is_found_and_the_sending_fails(tmp_path):
    async def act(sender, receiver):
        real = sender.sender._current_copy

        async def damaged(follower, least):
            copy = await real(follower, least)
            files = list(copy.offer.files)
            files[-1] = StateFile(files[-1].name, files[-1].length, files[-1].checksum ^ 1)
            copy.offer = Offer(copy.offer.index, copy.offer.term, tuple(files))
            return copy

        sender.sender._current_copy = damaged
        await sender.send(2)
        assert sender.replica.ended == [(2, 0)]
        assert receiver.replica.installed == []
        assert receiver.states.current().installed == 0
        assert not (tmp_path / "receiver" / "incoming").exists()

    between(tmp_path, act)


def test_an_older_connection_does_not_install_what_a_newer_one_has_begun_to_replace(tmp_path, monkeypatch):
    """Another leader offers another state while the first one waits for its turn to be installed."""
    monkeypatch.setattr(snapshots, "ATTEMPTS", 1)

    async def act(sender, receiver):
        await send_until_the_install(sender, receiver)
        newer = SimpleNamespace(close=lambda: None)
        assert await receiver.receiver.begin(newer, OTHER) == Resume(0, 0)
        receiver.replica.busy = 0
        inbox = receiver.inboxes[0]
        await asyncio.wait_for(asyncio.shield(inbox._task), 10)
        assert receiver.replica.installed == []
        assert (tmp_path / "receiver" / "incoming" / "files").is_dir()

    between(tmp_path, act)


@contextlib.asynccontextmanager
async def putting_in_place(sender, monkeypatch):
    """Send a state, and stay in the moment before it takes the place of the old one."""
    loop = asyncio.get_running_loop()
    reached, go = asyncio.Event(), asyncio.Event()
    real = transfer.Incoming.put_in_place

    def slow(self, directory):
        loop.call_soon_threadsafe(reached.set)
        asyncio.run_coroutine_threadsafe(go.wait(), loop).result()
        return real(self, directory)

    monkeypatch.setattr(transfer.Incoming, "put_in_place", slow)
    task = asyncio.ensure_future(sender.send(2))
    await reached.wait()
    try:
        yield
    finally:
        go.set()
        await task


def test_nothing_is_offered_while_a_state_is_put_in_place(tmp_path, monkeypatch):
    async def act(sender, receiver):
        async with putting_in_place(sender, monkeypatch):
            newer = SimpleNamespace(close=lambda: None)
            with pytest.raises(snapshots.ProtocolError, match="is being installed"):
                await receiver.receiver.begin(newer, OTHER)
        assert receiver.replica.installed == [40]

    between(tmp_path, act)


def test_a_state_is_acknowledged_when_it_is_durably_in_place_and_not_before(tmp_path, monkeypatch):
    """The sender lets the log go that the follower would need otherwise (rules C4, C5)."""

    async def act(sender, receiver):
        async with putting_in_place(sender, monkeypatch):
            await asyncio.sleep(0.1)
            assert (sender.replica.ended, receiver.states.current().installed) == ([], 0)
        assert (sender.replica.ended, receiver.states.current().installed) == ([(2, 40)], 40)

    between(tmp_path, act)


def test_a_frame_out_of_place_ends_the_connection(tmp_path):
    async def act(sender, receiver):
        host, port = receiver.server.sockets[0].getsockname()
        for frame in (Resume(0, 0), Installed(3)):
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(encode_handshake(HELLO))
            assert isinstance(FrameDecoder().feed(await reader.read(1000))[0], Welcome)
            writer.write(encode_transfer(frame))
            assert await reader.read() == b""
            writer.close()

    between(tmp_path, act)


@pytest.mark.parametrize("offered", [False, True])
def test_a_transfer_in_which_nothing_comes_any_more_is_given_up(tmp_path, monkeypatch, capfd, offered):
    """Bad input 42: a peer that begins and falls silent keeps neither the connection nor the receiver."""
    monkeypatch.setattr(snapshots, "RECEIVE_SECONDS_MAX", 0.05)

    async def act(sender, receiver):
        host, port = receiver.server.sockets[0].getsockname()
        reader, writer = await asyncio.open_connection(host, port)
        writer.write(encode_handshake(HELLO))
        assert isinstance(FrameDecoder().feed(await reader.read(1000))[0], Welcome)
        if offered:
            writer.write(encode_transfer(OTHER))
        with contextlib.suppress(ConnectionError):  # if even the offer has come too late
            await reader.read()
        assert receiver.receiver.progress is None
        assert "a snapshot transfer ended: timed out" in capfd.readouterr().err
        writer.close()

    between(tmp_path, act)


def test_a_sender_that_gets_no_answer_logs_the_timeout(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(snapshots, "STEP_SECONDS_MAX", 0.01)
    monkeypatch.setattr(Inbox, "feed", lambda inbox, frame: None)

    async def act(sender, receiver):
        await sender.send(2)
        assert sender.replica.ended == [(2, 0)]
        assert "the snapshot could not be sent: timed out" in capfd.readouterr().err

    between(tmp_path, act)
