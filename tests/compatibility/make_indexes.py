"""Makes the fixture with JSON documents and search indexes, for `make.py`."""

from __future__ import annotations

import asyncio
import json
import struct
import tempfile
from pathlib import Path
from typing import Any

from compatibility.recording import FAR_MS, MEMBER, Client, Words, as_json, pack, serving, write_expected


def vector(*numbers: float) -> str:
    """Return a vector of FLOAT32 as text. The bytes of 0, 0.5, 2, 3 and 8 are ASCII."""
    return struct.pack(f"<{len(numbers)}f", *numbers).decode("ascii")


def order(number: int) -> Words:
    """Return the command that stores a document with every type of field."""
    document = {
        "state": ("open", "paid", "sent")[number % 3],
        "labels": ["gift", "Überseekiste"][: number % 3],
        "total": number * 7.5,
        "place": f"{13 + number / 10},52.5",
        "note": ("running shoes", "a map of the runs", "red atlas, red maps", "wi-fi router")[number % 4],
        "embedding": [number, number % 4, 1],
        "items": [{"name": "atlas", "count": number}, None, True],
    }
    return "JSON.SET", f"order:{number}", "$", json.dumps(document)


def chapter(number: int, words: int) -> Words:
    """Return the command that stores a text."""
    return "HSET", f"chapter:{number}", "text", "la " * words + f"“Café” 東京都 n{number}"


def line(text: str, *more: str) -> Words:
    return *text.split(), *more


def search(index: str, query: str, options: str = "", *more: str) -> Words:
    return "FT.SEARCH", index, query, *line(f"NOCONTENT LIMIT 0 30 DIALECT 2 {options}", *more)


ON_DISK: tuple[Words, ...] = (
    line(
        "FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA $.state AS state TAG "
        "$.labels[*] AS labels TAG INDEXMISSING $.total AS total NUMERIC $.place AS place GEO "
        "$.note AS note TEXT WEIGHT 2 "
        "$.embedding AS embedding VECTOR HNSW 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2"
    ),
    line(
        "FT.CREATE notes PREFIX 1 note: LANGUAGE german STOPWORDS 1 und SCHEMA user TAG CASESENSITIVE "
        "text TEXT embedding VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP"
    ),
    line("FT.CREATE dropped PREFIX 1 note: SCHEMA user TAG"),
    line("FT.CREATE book PREFIX 1 chapter: SCHEMA text TEXT"),
    *(chapter(number, words) for number, words in enumerate([20, 270_000, 20])),  # closes a segment
    *(chapter(3, 1 + turn % 2) for turn in range(130)),  # seals a run, and leaves a tail
    line("DEL chapter:1"),
    line("FT.ALIASADD shop orders"),
    *(order(number) for number in range(12)),
    ("JSON.SET", "order:unfit", "$", '{"total": "much"}'),
    ("JSON.SET", "plain", "$", '{"large": 123456789012345678901234567890, "list": [1.5, "é"]}'),
    ("PEXPIREAT", "order:1", FAR_MS),
    line("HSET note:1 user Ada,Bob stars 3 text", "Häuser und Gärten", "embedding", vector(2, 0)),
    line("HSET note:2 user ada stars 5 text", "ein Haus", "embedding", vector(0.5, 3)),
)
IN_THE_LOG: tuple[Words, ...] = (
    *(order(number) for number in range(12, 16)),
    ("JSON.SET", "order:0", "$.state", '"lost"'),
    ("JSON.SET", "order:4", "$.embedding", "[2, 2.5, 1]"),
    line("JSON.NUMINCRBY order:2 $.total 100"),
    line("JSON.DEL order:5 $.labels"),
    line("JSON.ARRAPPEND plain $.list null"),
    line("DEL order:3"),
    chapter(4, 2),
    line("HSET note:3 user Bob stars 4 text", "im Garten", "embedding", vector(8, 8)),
    line("FT.ALTER notes SCHEMA ADD stars NUMERIC"),
    line("FT.DROPINDEX dropped"),
    line("FT.CREATE counts ON JSON PREFIX 1 order: SCHEMA $.items[0].count AS count NUMERIC"),
)
CHANGES: tuple[Words, ...] = (
    order(16),
    line("DEL order:6 order:13 note:1 chapter:0"),
    ("JSON.MERGE", "order:8", "$", '{"state": "open", "total": 1, "place": "2.3,48.9", "note": "maps"}'),
    ("JSON.SET", "order:unfit", "$.total", "50"),
    line("HSET note:2 user Ada embedding", vector(3, 3)),
)
"""In no file. A later version runs them, and must remove the entries that this one has written."""
QUESTIONS: tuple[Words, ...] = (
    ("DBSIZE",),
    ("FT._LIST",),
    line("JSON.GET plain"),
    line("JSON.MGET order:0 order:2 order:3 order:5 order:15 $"),
    line("PEXPIRETIME order:1"),
    search("shop", "*"),
    search("orders", "@state:{open | lost}"),
    search("orders", "@labels:{über*}"),
    search("orders", "ismissing(@labels)"),
    search("orders", "@total:[(15 120]", "SORTBY total DESC"),
    search("orders", "@place:[13.5 52.5 15 km]"),
    search("orders", "run", "WITHSCORES"),
    search("orders", '"red maps"'),
    search("orders", "@note:map* -@state:{paid}"),
    search("orders", "@state:{paid}=>[KNN 3 @embedding $v]", "PARAMS 2 v", vector(3, 2, 0.5)),
    search("orders", "@embedding:[VECTOR_RANGE 9 $v]", "SORTBY total PARAMS 2 v", vector(8, 0, 0)),
    search("book", "cafe 京都"),
    search("book", '"la la" -n2'),
    search("counts", "@count:[5 13]", "SORTBY count"),
    search("notes", "@user:{Ada}"),
    search("notes", "haus | garten", "SORTBY stars"),
    search("notes", "@stars>=4", "SORTBY stars"),
    line("FT.SEARCH notes", "*=>[KNN 3 @embedding $v AS d]", *line("RETURN 1 d PARAMS 2 v", vector(2, 2))),
    line("FT.AGGREGATE orders * GROUPBY 1 @state REDUCE SUM 1 @total AS sum SORTBY 2 @sum DESC"),
)
"""Whose answers must stay."""


def make_indexes(target: Path) -> None:
    """Make the fixture in a new directory."""
    target.mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        write_expected(target, asyncio.run(_fill(Path(scratch) / "data", target)))


async def info(do: Client, index: str) -> dict[str, Any]:
    """Return the fields of FT.INFO."""
    reply = as_json(await do("FT.INFO", index))
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


async def figures(do: Client) -> dict[str, list[int]]:
    """Return the numbers of documents and of failures of each index, once it is built."""
    found = {}
    for index in as_json(await do("FT._LIST")):
        while int((fields := await info(do, index))["indexing"]):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        found[index] = [int(fields["num_docs"]), int(fields["hash_indexing_failures"])]
    return found


async def _fill(data: Path, target: Path) -> dict[str, Any]:
    async with serving(data) as node:
        do = Client(node)
        await do.answers(ON_DISK)
        await figures(do)
        await do.checkpoint()
        await do.answers(IN_THE_LOG)
        expected = {
            "member": MEMBER,
            "figures": await figures(do),
            "answers": await do.answers(QUESTIONS),
            "digest": as_json(await do("RAFT", "DIGEST")),
        }
    pack(target / "node.tar.xz", {"data": data})
    async with serving(data) as node:
        do = Client(node)
        await do.back_up(target / "backup.balsa")
        return expected | {"afterwards": await do.answers((*CHANGES, *QUESTIONS))}
