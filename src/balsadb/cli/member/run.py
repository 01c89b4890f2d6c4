"""member and transfer: request a change, show its progress, and wait until it is done.

The request is repeated until the cluster reports it as done. It is idempotent, so lost replies, elections and
slow new nodes need no special handling.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from balsadb.cli.output import print_json, say_columns
from balsadb.cli.shard.choice import demand_one_shard
from balsadb.cli.survey import answers_of, explain, text_of
from balsadb.client.core.call import Address
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact
from balsadb.errors import AuthenticationError, ClientError, CommandError, NoServer, ProtocolError, UsageError
from balsadb.util.address import format_address, parse_address
from balsadb.util.printable import say

ASK_SECONDS = 5.0
"""Timeout for one reply. It is longer than the server's own request timeout."""
LOOK_SECONDS = 1.0
"""Timeout for the status queries that display the progress of a change."""
PAUSE_SECONDS = 0.2
AGAIN = frozenset({"TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "LOADING"})
"""Error codes after which the request is retried on the next server."""

Facts = dict[str, Any]


def show(contact: Contact, seconds: float, as_json: bool) -> None:
    """Print the members as the leader sees them, or as another node does if there is no leader."""
    status, members = _demand_look(contact, seconds)
    shard = {"shard": text_of(status["shard"])} if status.get("shards", 1) > 1 else {}
    if as_json:
        print_json({"members": members, **{n: status[n] for n in ("voters", "learners", "removed")}, **shard})
        return
    rows = [("node", "role", "peers at", "clients at", "connected", "matched")]
    for member in members:
        role = "leader" if member["leader"] else member["role"]
        role = f"newcomer of {member['newcomer_of']}" if "newcomer_of" in member else role
        connected = "yes" if member["connected"] else "no"
        matched = str(member["matched_index"] or "")
        rows.append(
            (str(member["id"]), role, member["peer_address"], member["client_address"], connected, matched)
        )
    say_columns(rows)
    if under_way := _stage(status, members):
        say(under_way)
    if shard:
        say(f"these are the members of the shard {shard['shard']}; balsadb status shows all shards")


def add(contact: Contact, seconds: float, as_json: bool, nodes: Sequence[str]) -> None:
    """Make new nodes voters."""
    words: list[Word] = ["RAFT", "ADD"]
    for node in nodes:
        words += _new_node(node)
    _change(contact, seconds, as_json, words)


def remove(contact: Contact, seconds: float, as_json: bool, nodes: Sequence[int]) -> None:
    """Remove nodes permanently."""
    _change(contact, seconds, as_json, ["RAFT", "REMOVE", *nodes])


def keep(contact: Contact, seconds: float, as_json: bool, names: Sequence[str]) -> None:
    """Remove the members whose peer address has none of the host names.

    Standbys and newcomers are spared. If only newcomers have the names, it is the other nodes of their shard
    that go.
    """
    status, members = _demand_look(contact, ASK_SECONDS)
    kept = {name.lower() for name in names}
    hosts = {member["id"]: parse_address(member["peer_address"])[0].lower() for member in members}
    shards = {member["id"]: member.get("newcomer_of", "") for member in members}
    named = {shards[node] for node, host in hosts.items() if host in kept}
    if not named:
        raise UsageError(f"no member would be left; their names are {', '.join(hosts.values())}")
    others = {node for node, host in hosts.items() if host not in kept and shards[node] == min(named)}
    others.difference_update(status.get("standbys", ()))
    # Learners go first, since no voter can be removed while one of them awaits its promotion.
    for nodes in others.intersection(status["learners"]), others.difference(status["learners"]):
        if nodes:
            _insist(contact, ["RAFT", "REMOVE", *sorted(nodes)], seconds)
    _say_done(_look(contact, ASK_SECONDS)[0], as_json)


def replace(contact: Contact, seconds: float, as_json: bool, old: int, new: str) -> None:
    """Put a new node in the place of another one."""
    _change(contact, seconds, as_json, ["RAFT", "REPLACE", old, *_new_node(new)])


def transfer(contact: Contact, seconds: float, as_json: bool, node: int | None) -> None:
    """Transfer leadership, and print the new leader."""
    demand_one_shard(contact)
    words: list[Word] = ["RAFT", "TRANSFER"] if node is None else ["RAFT", "TRANSFER", node]
    _insist(contact, words, seconds)
    status, _ = _look(contact, ASK_SECONDS)
    if as_json:
        print_json({"leader": status.get("leader", 0), "term": status.get("term", 0)})
    else:
        say(f"node {status.get('leader', '?')} leads")


def _change(contact: Contact, seconds: float, as_json: bool, words: Sequence[Word]) -> None:
    demand_one_shard(contact)
    with _Progress(contact):
        _insist(contact, words, seconds)
    _say_done(_look(contact, ASK_SECONDS)[0], as_json)


def _say_done(status: Facts, as_json: bool) -> None:
    voters = status.get("voters", [])
    if as_json:
        print_json({"voters": voters, "learners": status.get("learners", [])})
    else:
        say(f"done; the voters are {', '.join(map(str, voters)) or 'unknown'}")


def _insist(contact: Contact, words: Sequence[Word], seconds: float) -> None:
    """Retry a command on the servers in turn until the reply is OK. Raises the last error on timeout."""
    addresses = contact.addresses
    deadline = time.monotonic() + seconds
    turn, failures, accepted = 0, 0, ""
    while True:
        address = addresses[turn % len(addresses)]
        problem: ClientError
        try:
            reply = contact.ask(address, words, min(ASK_SECONDS, max(0.1, deadline - time.monotonic())))
            if reply == b"OK":
                return
            failures, accepted = 0, text_of(reply)
            problem = CommandError(accepted)
        except CommandError as error:
            if error.code not in AGAIN:
                raise
            problem = error
            turn += 1
        except ClientError as error:
            problem = error
            failures += isinstance(error, NoServer)
            turn += 1
        if failures >= 2 * len(addresses) or time.monotonic() >= deadline:
            raise (
                CommandError(f"not done within {seconds:g} s: {accepted}")
                if accepted
                else explain(problem, contact)
            )
        time.sleep(PAUSE_SECONDS)


def _new_node(text: str) -> list[Word]:
    """Read ID=PEER-ADDRESS,CLIENT-ADDRESS."""
    number, equals, addresses = text.partition("=")
    peer, comma, client = addresses.partition(",")
    if not (number.isdecimal() and equals and comma):
        raise UsageError(f"{text!r} is not ID=PEER-ADDRESS,CLIENT-ADDRESS, such as 4=db4:8001,db4:7001")
    return [
        int(number),
        format_address(*parse_address(peer, "the peer address")),
        format_address(*parse_address(client, "the client address")),
    ]


# --------------------------------------------------------------------- progress


class _Progress:
    """Prints the progress of a change to standard error whenever it changes."""

    def __init__(self, contact: Contact) -> None:
        self._contact = contact
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="progress", daemon=True)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(2 * LOOK_SECONDS)

    def _watch(self) -> None:
        said = ""
        while not self._stop.wait(PAUSE_SECONDS):
            try:
                status, members = _look(self._contact, LOOK_SECONDS)
            except AuthenticationError:
                return  # the main thread's login fails too, and that thread reports it
            stage = _stage(status, members) if status else ""
            if stage and stage != said and not self._stop.is_set():
                say(stage, error=True)
                said = stage


def _stage(status: Facts, members: Sequence[Facts]) -> str:
    """Describe the stage of the membership change; empty if none is in progress."""
    if status.get("outgoing_voters"):
        return "joint: the old and the new voters decide together"
    if not status.get("promote"):
        return ""
    found = {member["id"]: member for member in members}
    parts = []
    for node in status["promote"]:
        matched = found.get(node, {}).get("matched_index", 0)
        share = 100 * matched // max(1, status["last_index"])
        parts.append(f"node {node} is a learner and has {share} % of the log" if matched else _absent(node))
    return "; ".join(parts)


def _absent(node: int) -> str:
    return f"node {node} is a learner and was not heard yet; start it with balsadb serve --join"


def _demand_look(contact: Contact, seconds: float) -> tuple[Facts, list[Facts]]:
    demand_one_shard(contact)
    status, members = _look(contact, seconds)
    if not status:
        answers_of(contact, seconds)  # raises an error that says why no server answers
        raise NoServer("the servers do not say who the members are")
    return status, members


def _look(contact: Contact, seconds: float) -> tuple[Facts, list[Facts]]:
    """Return the leader's RAFT STATUS and RAFT MEMBERS, or else those of the server with the highest term."""
    best: tuple[Facts, list[Facts]] = {}, []
    known = contact.addresses
    for address in known:
        try:
            status = pairs(contact.ask(address, ["RAFT", "STATUS"], seconds))
            members = [_member(row) for row in contact.ask(address, ["RAFT", "MEMBERS"], seconds)]
        except AuthenticationError:
            raise  # every server would refuse these credentials
        except ClientError, ProtocolError, TypeError:
            continue
        if status.get("role") == b"leader":
            return status, members
        if not best[0] or status.get("term", 0) >= best[0].get("term", 0):
            best = status, members
        # The leader may be missing from `--servers`, so add its address.
        known += [a for a in _leader_address(status, members) if a not in known]
    return best


def _leader_address(status: Facts, members: Sequence[Facts]) -> list[Address]:
    for member in members:
        if member["id"] == status.get("leader"):
            with suppress(UsageError):  # the leader may not have advertised a client address
                return [parse_address(member["client_address"])]
    return []


def _member(row: Any) -> Facts:
    return {name: text_of(value) if isinstance(value, bytes) else value for name, value in pairs(row).items()}
