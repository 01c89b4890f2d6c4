"""A sliding window of documents, which each search by words, by vectors or by a cursor must find exactly."""

from __future__ import annotations

import json
import struct

import redis

from soak.loads.load import Load, plain_client
from soak.results import expect

DATABASE = 5
WINDOW = 300
SCHEMA = "$.n AS n NUMERIC $.text AS text TEXT $.v AS v VECTOR HNSW 6 TYPE FLOAT64 DIM 2 DISTANCE_METRIC L2"
NEAREST = ("window", "runs=>[KNN 2 @v $v]", "NOCONTENT", "PARAMS", 2, "v", struct.pack("<2d", 0, 1))


class Searches(Load):
    rate = 2.0
    _end = 0

    def prepare(self) -> None:
        self._client = self.proxied(DATABASE, protocol=2)
        self._ask(f"FT.CREATE window ON JSON SCHEMA {SCHEMA}")
        for _ in range(WINDOW):
            self._slide()
        # A node's first search imports libraries, which must happen during the warm-up.
        for address in self.deployment.cluster.servers:
            with plain_client(address, db=DATABASE, protocol=2) as node:
                node.execute_command(b"FT.SEARCH", *NEAREST)

    def _ask(self, command: str, *more):
        name, *words = command.split()
        return self._client.execute_command(name.encode(), *words, *more)

    def _slide(self) -> None:
        document = {"n": self._end, "text": f"running word{self._end}", "v": [self._end, 1]}
        with self._client.pipeline() as transaction:
            transaction.execute_command("JSON.SET", self._end, "$", json.dumps(document))
            transaction.delete(self._end - WINDOW).execute()
        self._end += 1

    def step(self) -> None:
        self._slide()
        first, last = self._end - WINDOW, self._end - 1
        with self.timed():
            nearest = self._ask("FT.SEARCH", *NEAREST)
        expect(nearest, [2, b"%d" % first, b"%d" % (first + 1)], "the nearest")
        expect(
            self._ask(f"FT.SEARCH window word{first - 1}|word{last} NOCONTENT"),
            [1, b"%d" % last],
            "the words",
        )
        self.checked += 1
        if self._end % 20 == 0:
            self._read_cursor(first)

    def _read_cursor(self, first: int) -> None:
        page, cursor = self._ask("FT.AGGREGATE window * SORTBY 1 @n WITHCURSOR COUNT 200 MAXIDLE 10000")
        try:
            rest, _ = self._ask(f"FT.CURSOR READ window {cursor}")
        except redis.ResponseError as error:
            if "Cursor not found" not in str(error):
                raise
            self.cut_off += 1  # it was on another node
        else:
            expect([int(row[1]) for row in page[1:] + rest[1:]], list(range(first, self._end)), "the rows")
