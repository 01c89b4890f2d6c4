"""Compares a reply with the model's total, order, scores and distances."""

from __future__ import annotations

from fnmatch import fnmatchcase
from math import inf, isclose
from typing import Any, NamedTuple

from balsadb.protocol.reply import ByProtocol, ErrorReply
from balsadb.sim.search.model.corpus import Corpus
from balsadb.sim.search.model.options import parse_options
from balsadb.sim.search.model.query import Query


class _Hit(NamedTuple):
    key: bytes
    score: float | None
    distance: float | None


def find_difference(
    argv: list[bytes], reply: Any, corpus: Corpus | None, readable: bytes = b"*", is_exact: bool = True
) -> str:
    """Return what is wrong with the reply to FT.SEARCH or FT.AGGREGATE; empty if nothing is.

    A search has NOCONTENT or returns only its distance, and an aggregation loads only `__key`. `readable` is
    the user's key pattern. Unless `is_exact`, KNN in an HNSW field may miss nearer documents.
    """
    if isinstance(reply, ErrorReply) or corpus is None:
        is_right = corpus is None and isinstance(reply, ErrorReply) and b"no such index" in reply.text.lower()
        return "" if is_right else f"the reply is {reply!r}"
    flat: Any = reply.resp2 if isinstance(reply, ByProtocol) else reply
    total, *rest = flat
    answer = _Answer(argv, corpus, readable, is_exact)
    problem = answer.check_rows(rest) if argv[0] == b"FT.AGGREGATE" else answer.check_page(total, rest)
    return problem and f"{problem}: the reply is {flat}, and the model finds {answer.scores}"


class _Answer:
    def __init__(self, argv: list[bytes], corpus: Corpus, readable: bytes, is_exact: bool) -> None:
        self._documents = corpus.documents
        self._options = options = parse_options(argv[3:])
        self._query = query = Query(argv[2].decode(), corpus, options)
        self.scores: dict[bytes, float] = {}
        for key, document in corpus.documents.items():
            is_admitted = fnmatchcase(key, readable) and key in options.get(b"INKEYS", [key])
            if is_admitted and (score := query.condition.score(document)) is not None:
                self.scores[key] = 1.0 if query.text.scorer == b"DOCSCORE" else score
        formats = [field.vector for field in corpus.schema.fields if field.vector is not None]
        self._is_exact = is_exact or all(one.algorithm == b"FLAT" for one in formats)

    def check_rows(self, rows: list[list[bytes]]) -> str:
        named = [dict(zip(row[::2], row[1::2], strict=True)) for row in rows]
        hits = [_Hit(row[b"__key"], float(row[b"__score"]), None) for row in named]
        return self._check_hits(hits, len(self.scores))

    def check_page(self, total: int, flat: list[Any]) -> str:
        words = iter(flat)
        hits = []
        for key in words:
            score = float(next(words)) if b"WITHSCORES" in self._options else None
            distance = None if b"NOCONTENT" in self._options else float(next(words)[1])
            hits.append(_Hit(key, score, distance))
        ranked = self._rank()
        if total != len(ranked):
            return f"the total is not {len(ranked)}"
        offset, count = map(int, self._options.get(b"LIMIT", (b"0", b"10")))
        page = ranked[offset : offset + count]
        check = self._check_order if self._query.nearest is None else self._check_distances
        return self._check_hits(hits, len(page)) or check(hits, page)

    def _rank(self) -> list[bytes]:
        """Sorting is stable, so ties stay in the order in which they were indexed."""
        if self._query.nearest is not None:
            keys = [key for key in self.scores if self._distance(key) < inf]
            return sorted(keys, key=self._distance)[: self._query.nearest[0]]
        if b"SORTBY" not in self._options:
            return sorted(self.scores, key=lambda key: -self.scores[key])
        field = self._options[b"SORTBY"][0].decode()
        having = [key for key in self.scores if field in self._documents[key].sort_keys]
        having.sort(key=lambda key: self._documents[key].sort_keys[field], reverse=b"DESC" in self._options)
        return having + [key for key in self.scores if field not in self._documents[key].sort_keys]

    def _distance(self, key: bytes) -> float:
        assert self._query.nearest is not None
        return self._documents[key].distance(*self._query.nearest[1:])

    def _check_hits(self, hits: list[_Hit], count: int) -> str:
        for key, score, _ in hits:
            if key not in self.scores:
                return f"{key!r} does not match"
            if score is not None and not isclose(score, self.scores[key]):
                return f"the score of {key!r} is not {self.scores[key]}"
        return (
            "" if len(hits) == len({hit.key for hit in hits}) == count else f"there are not {count} results"
        )

    def _check_distances(self, hits: list[_Hit], page: list[bytes]) -> str:
        """Documents at the same distance may stand for each other."""
        distances = [self._distance(hit.key) for hit in hits]
        if any(hit.distance not in (None, far) for hit, far in zip(hits, distances, strict=True)):
            return f"the distances are not {distances}"
        best = list(map(self._distance, page)) if self._is_exact else sorted(distances)
        return "" if distances == best and inf not in distances else f"the nearest are {page}"

    def _check_order(self, hits: list[_Hit], page: list[bytes]) -> str:
        pairs = zip(hits, page, strict=True)
        is_right = all(hit.key == key or self._rounding_decides(hit.key, key) for hit, key in pairs)
        return "" if is_right else f"the order is not {page}"

    def _rounding_decides(self, one: bytes, other: bytes) -> bool:
        """Tell whether two keys are in a tie of scores that are computed from different numbers."""
        score = self.scores[one]
        text = self._query.text
        if b"SORTBY" in self._options or not score or text.scorer in (b"DISMAX", b"DOCSCORE"):
            return False
        inputs = set()
        for key, document in self._documents.items():
            if isclose(self.scores.get(key, 0), score):
                norm = document.greatest_frequency if text.scorer == b"TFIDF" else document.length
                inputs.add((self.scores[key], norm, *[word.frequency(document) for word in text.words]))
        return isclose(self.scores[other], score) and len(inputs) > 1
