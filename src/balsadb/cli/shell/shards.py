"""Chooses the shard for the shell's administrative commands, which name no key."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from balsadb.cli.shard.family import ask_all
from balsadb.client.core.call import Address
from balsadb.client.core.cluster.hello import Hello, read_hello
from balsadb.client.protocol.administration import changes_shard, limited_databases
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact
from balsadb.errors import CommandError, UsageError
from balsadb.kv.protocol.shard_map import HOME
from balsadb.util.address import format_address, parse_address
from balsadb.util.printable import say

ASK_SECONDS: Final = 1.0
FRESH_SECONDS: Final = 2.0
"""The servers are asked for the shards again after this time."""
_ADMINISTRATIVE: Final = re.compile(
    rb"(?i)(BGREWRITEAOF|BGSAVE|CONFIG|DEBUG|FAILOVER|INFO|LASTSAVE|LATENCY|MONITOR|RAFT|ROLE|SAVE|SHUTDOWN"
    rb"|SLOWLOG|ACL LOG|CLIENT (KILL|LIST|PAUSE|UNBLOCK|UNPAUSE)|MEMORY (DOCTOR|PURGE|STATS)"
    rb"|FUNCTION (KILL|STATS)|SCRIPT KILL)( |$)"
)
_FLUSHING: Final = re.compile(rb"(?i)(FLUSHDB|SCRIPT FLUSH)( |$)")


@dataclass(frozen=True)
class Destination:
    """The shard that gets a command."""

    addresses: list[Address]
    """Its servers, the given ones first."""
    is_named: bool
    """True if the operator has named it, and False if it follows from the selected database."""


class ShardChoice:
    """Goes by `--shard`, or else by the addresses and the selected database."""

    def __init__(self, name: str | None, seconds: float) -> None:
        self._name = name
        self._seconds = seconds
        self._asked_at = -inf
        self._servers: dict[str, list[Address]] = {}
        self._given: set[str] = set()
        """The shards of the given addresses."""
        self._owners: dict[int, dict[int, str]] = {}
        """The shards by database and first slot."""

    def choose(self, contact: Contact, argv: list[bytes], selected: int | None) -> Destination | None:
        """Return where a command goes; None if it is not for one of several shards. Raises BalsaError."""
        start = b" ".join(word[:16] for word in argv[:2])
        if not (_ADMINISTRATIVE.match(start) or _FLUSHING.match(start)):
            return None
        if time.monotonic() > self._asked_at + FRESH_SECONDS:
            self._look(contact)
        names = list(self._servers) or [HOME]
        if self._name not in (None, *names):
            raise UsageError(f"there is no shard {self._name}; the shards are {', '.join(names)}")
        if self._servers and self._name is None and changes_shard(argv):
            self._refuse_newcomers(contact)
        if len(names) == 1 or (selected or 0) not in self._owners:
            return None
        if _FLUSHING.match(start):
            self._check_flush(selected)
            return None
        if (name := self._find_named(selected)) is not None:
            self._note_limits(name, argv)
            return Destination(self._servers[name], True)
        return Destination(self._servers[self._follow_database(selected)], False)

    def _refuse_newcomers(self, contact: Contact) -> None:
        """The nodes of a future shard belong to its parent until the split."""
        replies = self._ask(contact, ["RAFT", "STATUS"])
        nodes = list(filter(None, map(pairs, replies.values())))
        if nodes and all(node.get("id") in node.get("newcomers", ()) for node in nodes):
            parent = nodes[0]["shard"].decode(errors="replace")
            raise CommandError(
                f"ERR these servers wait for a split, and still belong to the shard {parent}; "
                f"give --shard {parent} to change that one; nothing was done"
            )

    def _find_named(self, selected: int | None) -> str | None:
        """Home's addresses name no shard, because they stand for the whole cluster."""
        if self._name is not None or len(self._given) != 1 or HOME in self._given:
            return self._name
        (name,) = self._given
        return name if selected is None or name in self._owners[selected].values() else None

    def _follow_database(self, selected: int | None) -> str:
        owners = self._owners[selected or 0]
        if self._given.isdisjoint([HOME, owners[0]]) and (not selected or len(owners) > 1):
            names = ", ".join(self._servers)
            raise CommandError(f"ERR choose one of the shards {names} with --shard; nothing was done")
        say(f"note: this command is for the shard {owners[0]} only; --shard chooses another", error=True)
        return owners[0]

    def _check_flush(self, selected: int | None) -> None:
        meant = self._given if self._name is None else {self._name}
        owners = self._owners[selected or 0].values()
        where = f"this would flush database {selected or 0} in {', '.join(owners)}"
        if self._name is not None and meant != set(owners):
            raise CommandError(f"ERR {where}, which is not what --shard names; nothing was done")
        if selected is None and HOME not in meant:
            raise CommandError(f"ERR {where}; choose the database with --db or SELECT; nothing was done")

    def _note_limits(self, name: str, argv: list[bytes]) -> None:
        own = [number for number, owners in self._owners.items() if name in owners.values()]
        for number in dict.fromkeys(limited_databases(argv, own)):
            if list(self._owners[number].values()) != [name]:
                part = "only a part" if number in own else "no part"
                advice = f"balsadb shard limit --database {number} sets and shows its whole limit"
                say(f"note: the shard {name} has {part} of database {number}; {advice}", error=True)

    def _ask(self, contact: Contact, words: list[str]) -> dict[str, Any]:
        given = [format_address(*address) for address in contact.addresses]
        seconds = self._seconds if len(given) == 1 else min(ASK_SECONDS, self._seconds)
        return ask_all(contact, given, words, seconds)

    def _look(self, contact: Contact) -> None:
        """Ask with CLERK HELLO, which needs no permission, and no other shard than the given one."""
        replies = self._ask(contact, ["CLERK", "HELLO"])
        hellos = {parse_address(server): read_hello(reply) for server, reply in replies.items()}
        errors = [reply for reply in replies.values() if isinstance(reply, Exception)]
        if len(errors) < len(replies):
            self._learn(hellos)
            self._asked_at = time.monotonic()
        elif self._name is not None and not self._servers:
            raise next((one for one in errors if isinstance(one, CommandError)), contact.no_server(errors))

    def _learn(self, hellos: dict[Address, Hello]) -> None:
        self._given = set()
        self._servers = {}
        self._owners = {}
        for row in max((hello.shards for hello in hellos.values()), key=len):
            name = row.key.rpartition(b"@")[0].decode(errors="replace")
            given = [
                address
                for address, hello in hellos.items()
                if address in row.addresses or (hello.origin is not None and hello.origin.shard == row.key)
            ]
            if given:
                self._given.add(name)
            self._servers[name] = list(dict.fromkeys([*given, *row.addresses]))
            for number in row.databases:
                self._owners.setdefault(number, {})[row.first_slot] = name
