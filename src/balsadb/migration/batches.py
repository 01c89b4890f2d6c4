"""Splits a sequence into batches of bounded size and length."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from balsadb.client.protocol.encoding import Word

type Command = Sequence[Word]

_ARGUMENT_BYTES = 16
"""Bytes added to each argument's size, so that a batch's byte limit also bounds its number of arguments."""


def batches[T](
    items: Iterable[T], size: Callable[[T], int], bytes_max: int, items_max: int
) -> Iterator[list[T]]:
    """Yield batches in order. An item larger than `bytes_max` gets its own batch."""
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
    """Estimate the size of a command on the wire."""
    return sum([_ARGUMENT_BYTES + (len(one) if isinstance(one, bytes) else 0) for one in arguments])
