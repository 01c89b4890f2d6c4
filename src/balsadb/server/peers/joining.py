"""How a new server finds its cluster and asks to be added.

The new server knows the client address of one member (`--join`). Acting as an ordinary client, it asks there
for the members and, once its own peer port is open, sends RAFT ADD. Everything after that uses peer
connections. If clients need a password, the new server logs in with its own, which is the same on all nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from ssl import SSLError
from typing import Any

import msgspec

from balsadb.daemon import sockets
from balsadb.daemon.event_log import event_log
from balsadb.errors import ProtocolError, UsageError
from balsadb.protocol.reply import ErrorReply, MapReply, Reply, Status
from balsadb.raft.types import Configuration, Member, NodeId
from balsadb.replica.replica import Replica
from balsadb.resp.decode import ReplyParser, encode_command
from balsadb.server.config import ServeConfig
from balsadb.server.peers import names
from balsadb.server.peers.client_ports import CONNECT_SECONDS_MAX, ClientPorts
from balsadb.util.address import parse_address
from balsadb.util.tls import describe, is_spoken_at

FIND_SECONDS_MAX = 10.0
"""How long a starting node looks for its cluster before it gives up."""
ASK_SECONDS_MAX = 8.0
"""Timeout of one request; longer than a server needs to learn the outcome of a membership change."""
PAUSE_SECONDS = 0.5
REPLY_BYTES_MAX = 1024 * 1024


class RemovedError(UsageError):
    """Raised when the cluster has removed the id under which this node wants to join."""


class Found(msgspec.Struct, frozen=True):
    """The membership that the cluster to be joined reports."""

    configuration: Configuration
    """The members, as RAFT MEMBERS reports them, without the new node."""
    ever: tuple[NodeId, ...]
    """Ids of all current and former members, which are the possible origins of log entries (rule P5)."""
    servers: tuple[str, ...]
    """Client addresses: the one that was asked, then those of the members."""
    known: bool
    """True when the new node is a member already."""


async def find(address: str, node: NodeId, ports: ClientPorts) -> Found:
    """Ask the server at a client address for its cluster's members. Raises UsageError on a timeout."""
    await names.wait_for("--join", address)
    deadline = asyncio.get_running_loop().time() + FIND_SECONDS_MAX
    while True:
        try:
            return await _find(address, node, ports)
        except (OSError, ProtocolError, TimeoutError) as error:
            if not ports.has_tls and isinstance(error, ProtocolError | ConnectionResetError):
                await _check_plain(address)
            # TLS errors are permanent, so they are not retried.
            if isinstance(error, SSLError) or asyncio.get_running_loop().time() >= deadline:
                raise UsageError(f"--join {address}: no cluster is found there ({why(error)})") from None
        await asyncio.sleep(PAUSE_SECONDS)


async def _check_plain(address: str) -> None:
    """Raise UsageError if the server at `address` requires TLS, for which this node is not configured."""
    if await asyncio.to_thread(is_spoken_at, *parse_address(address), CONNECT_SECONDS_MAX):
        raise UsageError(
            f"--join {address}: it speaks TLS; start this node with --tls-cert, --tls-key and --tls-ca, too"
        )


async def _find(address: str, node: NodeId, ports: ClientPorts) -> Found:
    status = fields(await ask(address, [b"RAFT", b"STATUS"], ports))
    members = await ask(address, [b"RAFT", b"MEMBERS"], ports)
    cluster_id = bytes.fromhex(_text(status.get(b"cluster_id")))
    if not cluster_id:
        raise ProtocolError("its cluster has not begun yet")
    if not isinstance(members, list):
        raise ProtocolError("it does not say who its members are")
    rows = [fields(row) for row in members]
    known = [
        Member(int(row[b"id"]), _text(row[b"peer_address"]), _text(row[b"client_address"])) for row in rows
    ]
    voters = _ids(status, b"voters")
    everyone = {*voters, *_ids(status, b"outgoing_voters"), *_ids(status, b"learners")}
    others = tuple(member for member in known if member.id != node)
    configuration = Configuration(
        voters=tuple(sorted(set(voters) - {node})), members=others, cluster_id=cluster_id
    )
    if not configuration.voters:
        raise ProtocolError("its only voter has the id of this node")
    if node in _ids(status, b"removed"):
        raise RemovedError(
            f"node {node} was removed from this cluster, and an id never comes back; choose a new one"
        )
    ever = tuple(sorted({*everyone, *_ids(status, b"removed")} - {node}))
    servers = tuple(dict.fromkeys([address, *(one.client_address for one in others if one.client_address)]))
    return Found(configuration, ever, servers, node in everyone)


def make_addition(config: ServeConfig, node: NodeId) -> list[str]:
    """Return the subcommand of RAFT that adds this node under an id."""
    return ["ADD", str(node), config.peer_address, config.advertise, *(["STANDBY"] if config.standby else [])]


async def ask_in(
    replica: Replica,
    addresses: Sequence[str],
    config: ServeConfig,
    introduce: Callable[[], Awaitable[None]],
    ports: ClientPorts,
) -> None:
    """Send RAFT ADD to one member after another, until this node is in the configuration.

    First this node must authenticate on a member's peer port (`introduce`). Otherwise a client password would
    be enough to add a member that lacks the peer secret or a peer certificate.
    """
    node = replica.view.id
    words = [b"RAFT", *(word.encode() for word in make_addition(config, node))]
    said, turn, introduced = "", 0, False
    while node not in replica.configuration.everyone() and not replica.removed:
        address = addresses[turn % len(addresses)]
        turn += 1
        try:
            if not introduced and (problem := await problem_of(introduce)):
                problem = f"the other servers don't let this node in: {problem}"
            else:
                introduced = True
                reply = await ask(address, words, ports)
                problem = _text(reply.text) if isinstance(reply, ErrorReply) else ""
        except (OSError, ProtocolError, TimeoutError, UsageError) as error:
            problem = f"no answer from {address} ({why(error)})"
        except Exception as error:
            problem = ""
            event_log.unexpected(f"asking {address} to be added failed and is tried again", error)
        if problem and problem != said:
            event_log.say("not-added-yet", "warning", message=problem)
            said = problem
        await asyncio.sleep(PAUSE_SECONDS)


async def problem_of(introduce: Callable[[], Awaitable[None]]) -> str:
    """Return why the introduction on a peer port fails; empty if it succeeds."""
    try:
        await introduce()
    except (OSError, ProtocolError, TimeoutError) as error:
        return str(error) or "no answer"
    return ""


async def ask(address: str, words: Sequence[bytes], ports: ClientPorts) -> Reply:
    """Send one command to another node's client port, and return the reply.

    Raises OSError, ProtocolError, TimeoutError or UsageError.
    """
    async with asyncio.timeout(ASK_SECONDS_MAX):
        reader, writer = await ports.connect(*parse_address(address))
        try:
            if login := ports.login:
                refusal = await exchange(reader, writer, login)
                if isinstance(refusal, ErrorReply):
                    _check_login(address, refusal)
                    return refusal
            reply = await exchange(reader, writer, words)
            if isinstance(reply, ErrorReply):
                _check_login(address, reply)
            return reply
        finally:
            writer.close()
            with contextlib.suppress(OSError):
                await writer.wait_closed()


def _check_login(address: str, refusal: ErrorReply) -> None:
    """Raise UsageError for authentication errors, which a retry can't fix."""
    if refusal.text.startswith((b"NOAUTH", b"WRONGPASS", b"ERR AUTH ")):
        raise UsageError(
            f"{address} says {_text(refusal.text)} Start this node with the --password-file of the others"
        )


async def exchange(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, words: Sequence[bytes]
) -> Reply:
    """Send one command and return its answer."""
    sockets.check_open(writer.transport)
    writer.write(encode_command(words))
    parser = ReplyParser()
    received = 0
    while data := await reader.read(64 * 1024):
        received += len(data)
        if received > REPLY_BYTES_MAX:
            break
        if replies := parser.feed(data):
            return replies[0]
    raise ProtocolError("it gave no answer")


def why(error: Exception) -> str:
    """Describe the failure of `ask`."""
    return describe(error) if isinstance(error, SSLError) else str(error) or "no answer"


def fields(reply: Any) -> dict[Any, Any]:
    """Convert a map reply to a dict. In RESP2 a map arrives as a flat list of keys and values."""
    if isinstance(reply, ErrorReply):
        raise ProtocolError(_text(reply.text))
    if isinstance(reply, MapReply):
        return dict(reply.pairs)
    if not isinstance(reply, list):
        raise ProtocolError("an answer makes no sense")
    return dict(zip(reply[::2], reply[1::2], strict=False))


def _ids(status: dict[Any, Any], name: bytes) -> tuple[NodeId, ...]:
    return tuple(int(node) for node in status.get(name, ()))


def _text(value: Any) -> str:
    if isinstance(value, Status):
        value = value.text
    return value.decode(errors="replace") if isinstance(value, bytes) else ""
