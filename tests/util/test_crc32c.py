"""The checksum is the same, and fast, where google-crc32c is pure Python."""

import random
import runpy
import sys
import warnings

import google_crc32c
import pytest
from google_crc32c import python as pure

from balsadb.util import crc32c
from installed import require_ability


@pytest.fixture
def musl(monkeypatch):
    """Make google-crc32c what its sdist installs, and return a function that loads our module anew."""
    monkeypatch.delitem(sys.modules, "google_crc32c")
    monkeypatch.setitem(sys.modules, "google_crc32c.cext", None)

    def load():
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            return runpy.run_path(crc32c.__file__)

    return load


def test_google_crc32c_is_called_directly_where_it_has_machine_code():
    if google_crc32c.implementation != "c":
        pytest.skip("google-crc32c is pure Python here")
    assert (crc32c.value, crc32c.extend, crc32c.IS_SLOW) == (google_crc32c.value, google_crc32c.extend, False)


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_the_fallback_gives_the_same_checksums(musl, kind):
    require_ability("Linux")
    module = musl()
    assert not module["IS_SLOW"]
    assert module["value"] is not pure.value
    assert module["value"](b"123456789") == 0xE3069283
    rng = random.Random(1)
    for size in (*range(300), 4_097, 2**20 + 1):
        data = rng.randbytes(size)
        assert module["value"](kind(data)) == google_crc32c.value(data)
        for start in (0, rng.getrandbits(32), 2**32 - 1):
            assert module["extend"](start, kind(data)) == google_crc32c.extend(start, data)


def test_without_the_fallback_it_is_right_and_known_to_be_slow(musl, monkeypatch):
    monkeypatch.setitem(sys.modules, "fastcrc.crc32", None)
    module = musl()
    assert module["IS_SLOW"]
    assert module["extend"](module["value"](b"1234"), b"56789") == 0xE3069283
