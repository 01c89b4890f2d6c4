"""The checksum is that of google-crc32c, with which stored files were written."""

import random

import google_crc32c
import pytest

from balsadb.util import crc32c


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_both_libraries_give_the_same_checksums(kind):
    assert crc32c.value(b"123456789") == 0xE3069283
    rng = random.Random(1)
    for size in (*range(300), 4_097, 2**20 + 1):
        data = rng.randbytes(size)
        assert crc32c.value(kind(data)) == google_crc32c.value(data)
        for start in (0, rng.getrandbits(32), 2**32 - 1):
            assert crc32c.value(kind(data), start) == google_crc32c.extend(start, data)
