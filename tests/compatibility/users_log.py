"""A log about users and sessions, drawn from a seed, and what the first release with users makes of it.

What a release has written must give the same state for ever, also beside its own nodes (rule 5 of
docs/compatibility.md). `users.json` holds the digests of the states, and what that release knows of its
commands where rights are decided. It was made by that release and is never made again:

    PYTHONPATH=src python tests/compatibility/users_log.py > tests/compatibility/users.json
"""

from __future__ import annotations

import hashlib
import json
import random
import sys

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.permissions import NAMES
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch_types import Caller
from kv.old_batches import encode_batch

SEEDS = range(12)
ENTRIES = 400
CHECKED = 50
"""A digest is taken after so many entries."""
USERS = ("default", "alice", "bob")
PLAIN = """GET k;SET k v;SET k w GET;SET k v NX;SET k 5 PX 3000;DEL k j;INCR k;APPEND k xy;MSET k 1 j 2;
GETDEL j;GETSET k z;EXPIRE k 4;PERSIST k;RENAME k j;SETRANGE k 3 abc;GETRANGE k 0 -1;INCRBYFLOAT k 0.5;
MGET k j;EXISTS k;STRLEN j;GET;SET k;NOSUCH k;GETEX k EX 2;MSETNX j 1 i 2;TTL k;DBSIZE;flushall"""
ODD = (
    """LPUSH k a;SELECT 3;MOVE k 1;SWAPDB 0 1;AUTH a b;PING;EXEC;TIME;SCAN 0;SESSION INFO x;ACL.DELUSER bob"""
)
"""What may come as the command of a ONCE as well: the first release looks at it only when it runs."""
MODIFIERS = """on;off;nopass;+@all;-@all;+@write;-@read;+get;-set;+once;+session;+session|open;+config|get;
+move;+swapdb;+lpush;+@list;+client|reply;+nosuch;~*;~k*;~j;%R~*;%W~k;resetkeys;~a b;~a\t~*;&x;allchannels;
(+get ~a);word;reset;ON"""


def choices(text: str) -> list[str]:
    return text.replace("\n", "").split(";")


def words(line: str) -> list[bytes]:
    return line.encode().split()


class Log:
    """The entries of a seed, each applied as soon as it is drawn."""

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.machine = StateMachine([1, 2, 3])
        self.hash = hashlib.sha256()
        self.digests: list[str] = []
        self._ids = [b"none"]
        self._sequences = dict.fromkeys((1, 2, 3), 0)
        self._time_ms, self._term = 1_000, 1

    def run(self) -> str:
        """Return the beginnings of the digests of the states, and of the hash of all payloads."""
        for index in range(1, ENTRIES + 1):
            self._time_ms += self.draw.choice((0, 1, 100, 1_000))
            self._term += self.draw.random() < 0.02
            if self.draw.random() < 0.05:
                self.machine.apply_empty(index, self._term, self._time_ms)
            else:
                self._apply(index)
            if index % CHECKED == 0:
                self.digests.append(self.machine.digest().decode()[:16])
        return " ".join([*self.digests, self.hash.hexdigest()[:16]])

    def _apply(self, index: int) -> None:
        commands: list[list[bytes]] = []
        askers: list[Caller] = []
        for _ in range(self.draw.randrange(1, 5)):
            user = self.draw.choice(USERS)
            account = self.machine.users.get(user.encode())
            drawn = self._some(user)
            born = 0 if account is None else account.user.born
            askers.append(Caller(len(commands), len(drawn), user.encode(), born))
            commands += drawn
        node = self.draw.choice((1, 2, 3))
        self._sequences[node] += 1
        users_change = any(argv[0].startswith(b"ACL.") for argv in commands)
        if not users_change and all(asker.user == b"default" for asker in askers):
            askers = []
        payload = encode_batch(node, 1, self._sequences[node], commands, askers)
        self.hash.update(payload)
        outcome = self.machine.apply_commands(index, self._term, self._time_ms, payload)
        self._ids += [
            reply for reply in outcome.replies if isinstance(reply, bytes) and reply.startswith(b"nonce")
        ]

    def _some(self, user: str) -> list[list[bytes]]:
        """Draw a command, or a transaction."""
        draw, pick = self.draw, self.draw.choice
        id, sequence = pick(self._ids[-6:]), draw.randrange(1, 9)
        numbers = [id, b"%d" % sequence, b"%d" % draw.randrange(1, sequence + 1)]
        match draw.randrange(10):
            case 0 if user == "default":
                modifiers = [pick(choices(MODIFIERS)).encode() for _ in range(draw.randrange(4))]
                return [[b"ACL.SETUSER", b"salt", pick(USERS).encode(), *modifiers]]
            case 0 | 1 if user == "default":
                if draw.random() < 0.3:
                    return [[b"ACL.DELUSER", pick(USERS[1:]).encode()]]
                name = pick(USERS[1:]).encode()
                return [[b"ACL.SETUSER", b"salt", name, b"on", b"+@all", b"~*"]]
            case 2 | 3:
                return [words(f"SESSION OPEN nonce{draw.randrange(5)} {pick((1_000, 9_000, 60_000))}")]
            case 4:
                return [[b"SESSION", pick((b"CLOSE", b"KEEPALIVE", b"INFO")), id]]
            case 5:
                inside = [words(pick(choices(PLAIN))) for _ in range(draw.randrange(4))]
                if draw.random() < 0.5:
                    return [[b"EXEC", b"%d" % len(inside)], *inside]
                return [[b"ONCE.EXEC", *numbers, b"%d" % len(inside)], *inside]
            case 6 | 7 | 8:
                return [[b"ONCE", *numbers, *words(pick(choices(PLAIN + ";" + ODD)))]]
            case _:
                return [words(pick(choices(PLAIN)))]


def _access(command, place: int) -> str:
    return b" ".join(command.specs[place].access).decode() if place < len(command.specs) else ""


def table() -> dict[str, str]:
    """Return what rights go by, of each command and of everything that a right can be about."""
    found = {
        command.name: (
            f"{command.arity} {command.first_key} {command.last_key} {command.step} "
            f"{_access(command, 0)}, {_access(command, 1)}, "
            f"{b'no_auth' in command.flags}"
        )
        for command in COMMANDS.values()
    }
    for name, categories in NAMES.items():
        found[name] = f"{found.get(name, '')}; {b' '.join(sorted(categories)).decode()}"
    return {name.decode(): text for name, text in sorted(found.items())}


if __name__ == "__main__":
    json.dump({"logs": [Log(seed).run() for seed in SEEDS], "table": table()}, sys.stdout, indent=0)
    print()
