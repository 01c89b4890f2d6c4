"""Scales down the thresholds of `kv.search`, so that a few dozen short documents cross them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from importlib import import_module
from typing import Final

from balsadb.protocol.limits import Limits

CHANGE_BYTES: Final = 1024 * 1024
"""The write budget. A script or transaction that exceeds it is undone."""
SCALED: Final[dict[str, dict[str, tuple[int, ...]]]] = {
    "queries.conditions": {"_ROWS_AT_ONCE": (2,), "_FEW_TERMS": (0, 4)},
    "queries.estimates": {"LONG_UNITS": (0,)},
    "queries.evaluation.arrays": {
        "OFFLOADED_ITEMS": (150,),
        "UNITED_ITEMS": (1, 10),
        "SPARSE": (0, 1, 1_000),
        "_SLICE_ITEMS": (2,),
    },
    "queries.evaluation.entries": {
        "ROW_ENTRIES": (1, 2, 1_000),
        "LISTED_ENTRIES": (1, 5),
        "_ROWS_AT_ONCE": (2,),
    },
    "queries.evaluation.evaluator": {"SELECTIVE_ENTRIES": (0, 4), "KEPT_POSTINGS": (0, 10)},
    "queries.evaluation.parts": {
        "GROUPED_SEGMENTS": (1, 3),
        "GROUPED_TERMS": (0, 4),
        "_LOOKUP_SEGMENTS": (0,),
    },
    "queries.evaluation.postings": {"WINDOW_ITEMS": (1, 20)},
    "queries.evaluation.scopes": {"BATCH_ITEMS": (200, 1_000)},
    "queries.evaluation.segment_cache": {
        "SEARCHES_BEFORE_COPY": (0, 1),
        "COPIED_WORDS": (1, 100),
        "_SEGMENTS_MAX": (3, 50),
        "BLOCK_TERMS": (1, 3),
        "IDLE_SEARCHES": (0, 5),
        "BYTES_MAX": (0, 3_000, 100_000),
        "_RANGES_MAX": (0, 4),
    },
    "queries.evaluation.sorting": {"FIRST_ENTRIES": (1, 3), "_HELD_BYTES": (1, 100)},
    "queries.expansion": {"LISTED_MAX": (0, 10, 40)},
    "indexes.index": {"_LEAF_ROWS": (2,)},
    "queries.matching": {"FEW_CANDIDATES": (0, 3)},
    "queries.ranking": {"_RUN_ITEMS": (2, 5)},
    "replies.results": {"_SPARE_RESULTS": (0, 2)},
    "indexes.segments.texts": {"_PIECE_WORDS": (1, 3), "_WORD_BYTES": (4,)},
    "indexes.upkeep": {"_FIRST_SLICE_KEYS": (1,), "_SLICE_KEYS": (8,), "_MAINTENANCE_FACTOR": (0, 1)},
    "indexes.vector_format": {"_BLOCK_SLOTS_MAX": (3, 16)},
    "queries.vectors.calibration": {"_QUERIES": (4,), "_RESCORED_MIN": (10,), "_RESCORED_SHARE": (1,)},
    "queries.vectors.candidates": {"SLICE_WORDS": (1, 5)},
    "queries.vectors.codebook": {"_SAMPLED_MIN": (2,)},
    "queries.vectors.loader": {"_READ_ELEMENTS": (8,)},
    "queries.vectors.preparation": {"APPROXIMATE_MIN": (12,), "TAIL_MIN": (0, 4)},
    "queries.vectors.search": {
        "COMPARED_MIN": (1,),
        "UNCODED_MAX": (0,),
        "_RESCORED_SHARE": (1,),
        "_SCANNED_SHARE": (1, 4),
        "_SLICE_ELEMENTS": (8,),
        "_SLICE_PLACES": (5,),
        "_SORTED_MAX": (0,),
    },
    "queries.visibility": {"DUE_A_CANDIDATE": (0, 1_000)},
    "indexes.words.characters": {"_REMEMBERED_MAX": (4,)},
    "indexes.words.stems": {"BUCKETS": (1, 3), "NEW_BYTES_MAX": (1, 50)},
    "indexes.words.tokenizers": {"PIECE_BYTES": (1, 16)},
}
"""Small values for the constants of each module. A compiled module would ignore them."""


def scale_limits(limits: Limits, rng: random.Random) -> Limits:
    """Return `limits` with tiny segments and steps of background work."""
    return replace(
        limits,
        change_bytes=CHANGE_BYTES,
        measured_keys=rng.choice((3, 10, 64)),
        step_work=rng.choice((30, 300, 2_000)),
        segment_texts=rng.choice((1, 3, 6, 12, 20)),
        segment_words=rng.choice((12, 60, 1_000, 1_000)),
        tail_texts=rng.choice((1, 2, 3, 8)),
        tail_words=rng.choice((10, 30, 1_000)),
        chunk_bytes=rng.choice((1, 60, 200, 1_000)),
        listed_segments=rng.choice((1, 3, 64)),
    )


@contextmanager
def scaled_constants(seed: int) -> Iterator[None]:
    """Make all or half of the constants in `SCALED` small, in this whole process."""
    share = random.Random(f"constants of {seed}").choice((0.5, 1))
    with ExitStack() as stack:
        for path, constants in SCALED.items():
            module = import_module(f"balsadb.kv.search.{path}")
            for name, values in constants.items():
                rng = random.Random(f"{path.partition('.')[2]}.{name} of {seed}")
                stack.callback(setattr, module, name, getattr(module, name))
                if rng.random() < share:
                    setattr(module, name, rng.choice(values))
        yield


def are_vectors_exact() -> bool:
    """Tell whether a run has too few vectors for an approximate search."""
    from balsadb.kv.search.queries.vectors import preparation

    return preparation.APPROXIMATE_MIN > 1_000
