"""The systems that `text.py` compares. Each stores passages, and indexes their stems, source and number."""

from __future__ import annotations

import contextlib
import importlib.metadata
import multiprocessing
import os
import sqlite3
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from multiprocessing.managers import BaseManager
from pathlib import Path
from typing import Any

import redis

import postgres
from balsadb.version import __version__, is_compiled
from harness import cpu_seconds, memory_mib, raft_fact, resp_call
from kit.waiting import wait_until
from passages import Kind, Passage
from restarted import RestartedCluster

OURS = "BalsaDB"
FTS5 = "SQLite FTS5"
POSTGRES = "PostgreSQL"
TANTIVY = "tantivy"
BEST = 10
CACHE_MIB = 256
"""Of SQLite and PostgreSQL. It is the least that a node has by default."""


class Engine(ABC):
    """One system, with its files in `directory`."""

    directory: Path

    @abstractmethod
    def version(self) -> str: ...

    @abstractmethod
    def add(self, batch: list[Passage]) -> None:
        """Make passages durable and searchable."""

    @abstractmethod
    def settle(self) -> None:
        """Do the work that `add` has put off."""

    @abstractmethod
    def best(self, kind: Kind, query: str) -> list[int]:
        """Fetch the texts of the first ten results, and return their numbers."""

    @abstractmethod
    def count(self, kind: Kind, query: str) -> int:
        """Return how many passages match."""

    @abstractmethod
    def restart(self) -> None:
        """Lose all caches but the operating system's."""

    @abstractmethod
    def cpu_seconds(self) -> float: ...

    @abstractmethod
    def memory_mib(self) -> float: ...

    def disk_mib(self) -> float:
        """Return the size of all files, with logs. Hard links count once."""
        blocks = {}
        for path in self.directory.rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                facts = path.stat()
                blocks[facts.st_ino] = facts.st_blocks
        return sum(blocks.values()) / 2048

    def answer(self, kind: Kind, queries: list[str]) -> tuple[float, list[list[int]]]:
        """Return the mean CPU time of some queries in milliseconds, and their results."""
        before = self.cpu_seconds()
        found = [[self.count(kind, one)] if kind is Kind.TAG else self.best(kind, one) for one in queries]
        return 1e3 * (self.cpu_seconds() - before) / len(queries), found


def _union_or_phrase(kind: Kind, query: str, operator: str) -> str:
    return f'"{query}"' if kind is Kind.PHRASE else query.replace(" ", operator)


class Node(Engine):
    """One node of ours, with default settings."""

    def __init__(self, cluster: RestartedCluster) -> None:
        self.directory = cluster.directory
        self._cluster = cluster
        self._client: Any = redis.Redis.from_url(
            f"redis://{cluster.servers[0]}", protocol=2, socket_timeout=600
        )
        schema = ["text", "TEXT", "source", "TAG", "number", "NUMERIC"]
        resp_call(cluster.servers[0], "FT.CREATE", "passages", "SCHEMA", *schema, seconds=60)

    def version(self) -> str:
        return f"{__version__} ({'compiled' if is_compiled() else 'not compiled'})"

    def add(self, batch: list[Passage]) -> None:
        pipeline = self._client.pipeline(transaction=False)
        for passage in batch:
            pipeline.hset(f"p:{passage.number}", mapping=passage._asdict())
        pipeline.execute()

    def settle(self) -> None:
        [address] = self._cluster.servers
        applied = raft_fact(address, "raft_applied_index")
        self._client.execute_command("RAFT", "SNAPSHOT")
        wait_until(lambda: raft_fact(address, "raft_snapshot_index") >= applied, 600, "a checkpoint")

    def _search(self, query: str, *options: str | int) -> Any:
        return self._client.execute_command(b"FT.SEARCH", "passages", query, *options)

    def best(self, kind: Kind, query: str) -> list[int]:
        if kind is Kind.NEWEST:
            reply = self._search("*", "SORTBY", "number", "DESC")
        else:
            reply = self._search(_union_or_phrase(kind, query, "|"))
        return [int(key[2:]) for key in reply[1::2]]

    def count(self, kind: Kind, query: str) -> int:
        query = f"@source:{{{query}}}" if kind is Kind.TAG else _union_or_phrase(kind, query, "|")
        return int(self._search(query, "LIMIT", 0, 0)[0])

    def restart(self) -> None:
        self._client.close()
        self._cluster.restart(1)
        self._cluster.wait_ready(600)
        self._client.ping()

    def cpu_seconds(self) -> float:
        return cpu_seconds(self._cluster.nodes[1].pid or 0)

    def memory_mib(self) -> float:
        return memory_mib(self._cluster.nodes[1].pid or 0)


class Gin(Engine):
    """PostgreSQL with a stored `tsvector`. Rows are not compressed or split, since ranking reads them."""

    def __init__(self, server: postgres.Postgres) -> None:
        self.directory = server.directory
        self._server = server
        self._client = server.connect()
        self._client.execute(
            "CREATE TABLE passages (number int PRIMARY KEY, source text, text text, words tsvector "
            "GENERATED ALWAYS AS (to_tsvector('english', text)) STORED) WITH (toast_tuple_target = 8160);"
            "CREATE INDEX ON passages USING gin (words); CREATE INDEX ON passages (source)"
        )

    def version(self) -> str:
        return self._server.version

    def add(self, batch: list[Passage]) -> None:
        with self._client.cursor().copy("COPY passages (number, source, text) FROM STDIN") as copy:
            for passage in batch:
                copy.write_row(passage)

    def settle(self) -> None:
        self._client.execute("VACUUM ANALYZE passages")  # also empties GIN's pending list
        self._client.execute("CHECKPOINT")

    def _select(self, columns: str, kind: Kind, query: str, rest: str = "") -> Any:
        return self._client.execute(
            f"SELECT {columns} FROM passages, to_tsquery('english', %s) query WHERE words @@ query {rest}",
            [query.replace(" ", " <-> " if kind is Kind.PHRASE else " | ")],
            prepare=False,  # a generic plan does not know how frequent the words are
        )

    def best(self, kind: Kind, query: str) -> list[int]:
        if kind is Kind.NEWEST:
            rows = self._client.execute(f"SELECT number, text FROM passages ORDER BY 1 DESC LIMIT {BEST}")
        else:
            rows = self._select(
                "number, text", kind, query, f"ORDER BY ts_rank(words, query) DESC LIMIT {BEST}"
            )
        return [number for number, _ in rows]

    def count(self, kind: Kind, query: str) -> int:
        if kind is Kind.TAG:
            rows = self._client.execute("SELECT count(*) FROM passages WHERE source = %s", [query])
        else:
            rows = self._select("count(*)", kind, query)
        return int(rows.fetchone()[0])

    def restart(self) -> None:
        self._client.close()
        self._server.restart()
        self._client = self._server.connect()

    def cpu_seconds(self) -> float:
        return self._server.cpu_seconds()

    def memory_mib(self) -> float:
        return self._server.memory_mib()


class Library(Engine):
    """A library in a process of its own. The memory of the Python around it does not count."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._python_mib = memory_mib(os.getpid())

    def cpu_seconds(self) -> float:
        return cpu_seconds(os.getpid())

    def memory_mib(self) -> float:
        return memory_mib(os.getpid()) - self._python_mib


class Fts5(Library):
    """SQLite with a table, and an FTS5 index that has it as external content."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._open()
        self._database.executescript(
            "CREATE TABLE passages (number INTEGER PRIMARY KEY, source, text);"
            "CREATE INDEX sources ON passages (source);"
            "CREATE VIRTUAL TABLE words USING fts5(text, content=passages, content_rowid=number, "
            "tokenize=\"porter unicode61 tokenchars '_'\")"
        )

    def _open(self) -> None:
        self._database = sqlite3.connect(self.directory / "passages.db", check_same_thread=False)
        self._database.executescript(
            f"PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; PRAGMA cache_size=-{1024 * CACHE_MIB}"
        )

    def version(self) -> str:
        return sqlite3.sqlite_version

    def add(self, batch: list[Passage]) -> None:
        with self._database:
            self._database.executemany("INSERT INTO passages VALUES (?, ?, ?)", batch)
            self._database.executemany(
                "INSERT INTO words (rowid, text) VALUES (?, ?)", [(one.number, one.text) for one in batch]
            )

    def settle(self) -> None:
        self._database.executescript(
            "INSERT INTO words (words) VALUES ('optimize'); PRAGMA wal_checkpoint(TRUNCATE)"
        )

    def best(self, kind: Kind, query: str) -> list[int]:
        if kind is Kind.NEWEST:
            rows = self._database.execute(f"SELECT number, text FROM passages ORDER BY 1 DESC LIMIT {BEST}")
        else:  # quicker than ORDER BY rank, which sorts all matches
            rows = self._database.execute(
                "SELECT number, text FROM (SELECT rowid AS number, bm25(words) AS score FROM words(?) "
                f"ORDER BY score LIMIT {BEST}) JOIN passages USING (number) ORDER BY score",
                [_union_or_phrase(kind, query, " OR ")],
            )
        return [number for number, _ in rows]

    def count(self, kind: Kind, query: str) -> int:
        matches = "passages WHERE source = ?" if kind is Kind.TAG else "words(?)"
        rows = self._database.execute(
            f"SELECT count(*) FROM {matches}", [_union_or_phrase(kind, query, " OR ")]
        )
        return int(rows.fetchone()[0])

    def restart(self) -> None:
        self._database.close()
        self._open()


class Tantivy(Library):
    """tantivy with one writing thread. It need not count the matches of a ranked query."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._tantivy = importlib.import_module("tantivy")
        schema = self._tantivy.SchemaBuilder()
        schema.add_integer_field("number", stored=True, indexed=True, fast=True)
        schema.add_text_field("source", stored=True, tokenizer_name="raw", index_option="basic")
        schema.add_text_field("text", stored=True, tokenizer_name="en_stem")
        self._index = self._tantivy.Index(schema.build(), str(directory))
        self._writer: Any = None

    def version(self) -> str:
        return importlib.metadata.version("tantivy")

    def add(self, batch: list[Passage]) -> None:
        self._writer = self._writer or self._index.writer(num_threads=1)
        for passage in batch:
            self._writer.add_document(self._tantivy.Document(**passage._asdict()))
        self._writer.commit()

    def settle(self) -> None:
        self._writer.wait_merging_threads()
        self._writer = None
        self._index.reload()

    def _parsed(self, kind: Kind, query: str) -> Any:
        field = "source" if kind is Kind.TAG else "text"
        return self._index.parse_query(_union_or_phrase(kind, query, " ") or "*", [field])

    def best(self, kind: Kind, query: str) -> list[int]:
        searcher = self._index.searcher()
        order = "number" if kind is Kind.NEWEST else None
        found = searcher.search(self._parsed(kind, query), BEST, count=False, order_by_field=order)
        return [searcher.doc(address)["number"][0] for _, address in found.hits]

    def count(self, kind: Kind, query: str) -> int:
        searcher = self._index.searcher()
        if kind is Kind.TAG:  # exact, since nothing is deleted
            return int(searcher.doc_freq("source", query))
        return int(searcher.search(self._parsed(kind, query), 1).count)

    def restart(self) -> None:
        self._index = self._tantivy.Index.open(str(self.directory))


class _Host(BaseManager):
    """The process of a library."""


_Host.register(FTS5, Fts5)
_Host.register(TANTIVY, Tantivy)


@contextlib.contextmanager
def started(name: str, programs: Path | None) -> Iterator[Engine]:
    """Run an empty system. `programs` are PostgreSQL's."""
    if name == OURS:
        with RestartedCluster(nodes=1) as cluster:
            yield Node(cluster)
    elif name == POSTGRES:
        with postgres.running(
            postgres.programs_in(programs),
            shared_buffers=f"{CACHE_MIB}MB",
            work_mem="64MB",
            random_page_cost="1.1",
            max_parallel_workers_per_gather="0",  # this and the next would add CPU time
            jit="off",
        ) as server:
            yield Gin(server)
    else:
        with (
            tempfile.TemporaryDirectory(prefix="balsadb-bench-") as directory,
            _Host(ctx=multiprocessing.get_context("spawn")) as host,
        ):
            yield getattr(host, name)(Path(directory))
