"""Cuts a sequence into batches that are bounded in bytes and in length."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeAlias, TypeVar

from balsadb.client.encoding import Word

T = TypeVar("T")

Command: TypeAlias = Sequence[Word]

_ARGUMENT_BYTES = 16
"""What an argument counts for besides its bytes, so that a batch is also bounded in arguments."""


def batches(
    items: Iterable[T], size: Callable[[T], int], bytes_max: int, items_max: int
) -> Iterator[list[T]]:
    """Yield the items in their order. One that exceeds `bytes_max` is a batch by itself."""
    batch: list[T] = []
    total = 0
    for item in items:
        more = size(item)
        if batch and (total + more > bytes_max or len(batch) == items_max):
            yield batch
            batch, total = [], 0
        batch.append(item)
        total += more
    if batch:
        yield batch


def size_of(arguments: Command) -> int:
    """Return about how many bytes arguments take on the wire."""
    return sum([_ARGUMENT_BYTES + (len(one) if isinstance(one, bytes) else 0) for one in arguments])
