"""Makes the fixture with shards, for `make.py`: database 1 is split off, and database 2 is spread."""

from __future__ import annotations

import contextlib
import io
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from balsadb import BlockingClerk
from balsadb.cli.shard.family import find_shards
from balsadb.cli.shard.split import Split
from balsadb.cli.shard.spread import Spread
from balsadb.client.tools.ask import SyncConnection
from balsadb.client.tools.contact import Contact
from balsadb.storage.backup.file import write_backup
from balsadb.storage.backup.of_directories import join_directories
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from compatibility.named_shards import HOME, address_of, named_shards
from compatibility.recording import FAR_MS, LOG_BYTES, TTL_MS, as_json, back_up, pack, write_expected
from kit.waiting import wait_until

SHARDS = [HOME, "split", "spread"]
DATABASES = 0, 1, 2
SECONDS = 60.0
KEYS = [f"key-{number:02}" for number in range(12)]
LIBRARY = (
    "#!lua name=library\nredis.register_function('length', function(k) return redis.call('LLEN', k[1]) end)"
)


def before(database: int) -> list[str]:
    """Return what is written while there is one shard. The tag `a` has a high slot, and `b` a low one."""
    return [
        *(f"SET {key} {key}-of-{database}" for key in KEYS),
        f"SET {{a}}far away PXAT {FAR_MS}",
        f"RPUSH {{a}}list x y {database}",
        f"HSET {{b}}hash field {database}",
        f"XADD {{a}}stream 1-1 field {database}",
        f'JSON.SET {{b}}document $ {{"number":{database}}}',
    ]


LATER = [
    *(f"APPEND {key} !" for key in KEYS[:6]),
    "DEL key-06",
    "LPOP {a}list",
    "RPUSH {a}list last",
    "XADD {a}stream 2-1 field later",
    "INCRBY {a}counter 7",
    "HINCRBY {b}hash field 10",
    "JSON.NUMINCRBY {b}document $.number 10",
]
"""In the logs alone."""
QUESTIONS = [
    "DBSIZE",
    f"MGET {' '.join(KEYS)} {{a}}counter",
    "PEXPIRETIME {a}far",
    "LRANGE {a}list 0 -1",
    "HGET {b}hash field",
    "XRANGE {a}stream - +",
    "JSON.GET {b}document",
    "FCALL length 1 {a}list",
]
"""Whose answers must stay in each database, also in a cluster that is restored from the backup."""
SEARCH = "FT.SEARCH numbers @number>10"
"""The same, in the database that was split off."""
AT_EACH_SHARD = ["ACL USERS", "ACL GETUSER late", "CONFIG GET maxmemory-db2"]
"""What each shard must answer by itself."""


def through_a_clerk(server: str, database: int, commands: Iterable[str]) -> list[list[Any]]:
    """Run commands wherever their keys are, and return each with its database and its reply."""
    with BlockingClerk(server, db=database, timeout=SECONDS) as clerk:
        return [[database, command, as_json(clerk.execute(*command.split()))] for command in commands]


def at_a_shard(shard: str, database: int, *words: str) -> Any:
    """Return the reply of one shard, or the first word of its error."""
    with SyncConnection(parse_address(address_of(shard)), SECONDS) as connection:
        reply = connection.ask_all([("SELECT", database), words], time.monotonic() + SECONDS)[1]
    return str(reply).split()[0] if isinstance(reply, Exception) else as_json(reply)


def start(*shards: LocalCluster) -> None:
    """Start shards, and wait until they serve."""
    for shard in shards:
        shard.start()
    for shard in shards:
        shard.wait_ready()


def back_up_all(file: Path, shards: dict[str, LocalCluster]) -> None:
    """Write one backup of all shards."""
    ports = ",".join(shard.nodes[1].http_address for shard in shards.values())
    back_up(file, ports, Contact(address_of(HOME)))


def back_up_partly(nodes: Path, file: Path) -> None:
    """Write a backup of the stopped shards in a directory, without the shard `split`."""
    directories = [str(nodes / name) for name in SHARDS]
    with (
        tempfile.TemporaryDirectory() as work,
        join_directories(directories, ["split"], work, print) as joined,
    ):
        write_backup(str(file), joined.state, 0)


def make_shards(target: Path) -> None:
    """Make the fixture in a new directory."""
    target.mkdir()
    with tempfile.TemporaryDirectory() as scratch, named_shards(Path(scratch), SHARDS, LOG_BYTES) as shards:
        start(shards[HOME])
        repeated = _fill()
        with contextlib.redirect_stdout(io.StringIO()):
            start(shards["split"])
            Split(Contact(address_of(HOME)), "split", [1], 1, SECONDS).run(dry_run=False, force=True)
            start(shards["spread"])
            Spread(Contact(address_of(HOME)), "spread", 2, True, 1, SECONDS).run(dry_run=False, force=True)
        wait_until(_is_settled, SECONDS, "each shard knows all, and has only its own keys and members")
        for shard in shards.values():
            shard.stop()  # after a sweep, a running node makes checkpoints unasked
        start(*shards.values())
        for name in SHARDS:
            _checkpoint(name)
        at_a_shard(HOME, 0, "ACL", "SETUSER", "late", "on", "nopass", "~key-*", "+get")
        for database in DATABASES:
            through_a_clerk(address_of(HOME), database, LATER)
        write_expected(target, _expected(repeated))
        for shard in shards.values():
            shard.stop()
        pack(target / "nodes.tar.xz", {name: Path(scratch, name) for name in SHARDS})
        back_up_partly(Path(scratch), target / "partial.balsa")
        start(*shards.values())
        back_up_all(target / "backup.balsa", shards)


def _fill() -> list[tuple[str, int, str]]:
    """Write to the only shard. Return writes of sessions, each with its future shard and its database."""
    for database in DATABASES:
        through_a_clerk(address_of(HOME), database, before(database))
    through_a_clerk(
        address_of(HOME),
        1,
        [
            "FT.CREATE numbers ON JSON SCHEMA $.number AS number NUMERIC",
            "ACL SETUSER early on nopass ~* +@read",
            f"CONFIG SET maxmemory-db2 {2**26}",
        ],
    )
    assert at_a_shard(HOME, 0, "FUNCTION", "LOAD", LIBRARY) == "library"
    repeated = []
    for shard, database in ("split", 1), ("spread", 2):
        session = at_a_shard(HOME, database, "SESSION", "OPEN", shard, str(TTL_MS))
        command = f"ONCE {session} 1 1 INCRBY {{a}}counter 5"
        assert at_a_shard(HOME, database, *command.split()) == 5
        repeated.append((shard, database, command))
    return repeated


def _status(shard: str) -> dict[str, Any]:
    reply = at_a_shard(shard, 0, "RAFT", "STATUS")
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


def _is_settled() -> bool:
    maps = [found.map for found in find_shards(Contact(address_of(HOME)), SECONDS)]
    return (
        len(maps) == len(SHARDS)
        and all(
            len(one.shards) == len(SHARDS) and one.is_swept and not (one.sweeps or one.newcomers)
            for one in maps
        )
        and not _status(HOME)["learners"]
    )


def _checkpoint(shard: str) -> None:
    applied = int(_status(shard)["applied_index"])
    at_a_shard(shard, 0, "RAFT", "SNAPSHOT")
    wait_until(lambda: int(_status(shard)["snapshot_index"]) >= applied, SECONDS, "the state is on disk")


def _expected(repeated: list[tuple[str, int, str]]) -> dict[str, Any]:
    home = address_of(HOME)
    direct = [
        *repeated,
        *((shard, 0, command) for shard in SHARDS for command in AT_EACH_SHARD),
        *(
            (shard, number, f"EXISTS {key}")
            for shard in SHARDS
            for number in DATABASES
            for key in ("{a}far", "{b}hash")
        ),
    ]
    return {
        "shards": SHARDS,
        "answers": [
            *(row for database in DATABASES for row in through_a_clerk(home, database, QUESTIONS)),
            *through_a_clerk(home, 1, [SEARCH]),
        ],
        "direct": [
            [shard, database, command, at_a_shard(shard, database, *command.split())]
            for shard, database, command in direct
        ],
        "digests": {shard: at_a_shard(shard, 0, "RAFT", "DIGEST") for shard in SHARDS},
        "restored": [
            [0, "ACL USERS", ["default", "early", "late"]],
            [0, "CONFIG GET maxmemory-db2", ["maxmemory-db2", str(2**26)]],
        ],
    }
