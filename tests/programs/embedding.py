"""An embedding that needs no model: texts that share words are near."""

import math
import re
import zlib

DIMENSIONS = 384


def embed(text: str, **_) -> list[float]:
    """Count each word in the dimension that its CRC names, and scale to length 1."""
    vector = [0.0] * DIMENSIONS
    for word in re.findall(r"\w+", text.lower()) or [""]:
        vector[zlib.crc32(word.encode()) % DIMENSIONS] += 1
    length = math.sqrt(sum(x * x for x in vector))
    return [x / length for x in vector]


def embed_all(texts: list[str], **_) -> list[list[float]]:
    return [embed(text) for text in texts]


def distance(one: str, other: str) -> float:
    """The cosine distance that a server must report for two texts."""
    return 1 - sum(x * y for x, y in zip(embed(one), embed(other), strict=True))


def close(got, expected: float) -> bool:
    """Whether a number or its text equals `expected`, as far as 32-bit floats can."""
    return abs(float(got) - expected) < 1e-4
