"""Every node stores the same bytes for a text, and a long one does not stall it."""

import json
import random

import pytest

from balsadb.kv.documents import text
from balsadb.kv.documents.text import Codec
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from balsadb.sim.commands.documents import draw_value


def compact(data, meter=None):
    codec = Codec(meter or WorkMeter())
    return codec.encode(codec.parse(data))


def test_the_stored_text_is_pinned():
    """It enters the running checksum, so a library that writes another would split a cluster."""
    given = r"""[1e16, 1e15, 1.0E-5, 0.000001234, 1.5e300, 5e-324, -0.0, -0, 1.10, 18446744073709551616,
        "\u00e9\u2028\ud83d\ude00\/\u007f\u001f\b\f\n\r\t\"\\", {"a": 1, "b": 2, "a": 3}]"""
    expected = (
        "[1e16,1000000000000000.0,0.00001,1.234e-6,1.5e300,5e-324,-0.0,0,1.1,18446744073709551616,"
        '"é\u2028😀/\x7f\\u001f\\b\\f\\n\\r\\t\\"\\\\",{"a":3,"b":2}]'
    )
    assert compact(given.encode()) == expected.encode()


@pytest.mark.parametrize("window", [3, 2**17])
@pytest.mark.parametrize(
    ("data", "words"),
    [
        *[(one, "invalid JSON") for one in (b"", b"[1,,2]", b"[1,2],3", b"NaN", b"[0,1e999]", b'[0,"\xff"]')],
        (b'[0,"\\ud800"]', "invalid JSON"),
        (b"\xef\xbb\xbf{}", "byte order mark"),
        (b"[" * 129 + b"]" * 129, "128 levels"),
        (b"[" * 5_000, "128 levels"),
    ],
    ids=lambda one: str(one)[:16],
)
def test_a_bad_text_is_refused(monkeypatch, window, data, words):
    monkeypatch.setattr(text, "WINDOW_BYTES", window)
    with pytest.raises(CommandFailed) as refused:
        compact(data)
    assert words in refused.value.refusal.text.decode()


def test_brackets_in_strings_are_not_nesting():
    data = b"[" * 128 + b'"\\\\","\\"' + b"[" * 200 + b'"' + b"]" * 128
    assert compact(data) == data


def test_windows_of_any_size_give_the_same_value(monkeypatch):
    rng = random.Random(1)
    for window in range(1, 200):
        value = [draw_value(rng, 4), {'"\\,': draw_value(rng), "": [[], {}]}]
        data = json.dumps(value, indent=rng.choice((None, 1))).encode()
        whole = text.encode(value)
        monkeypatch.setattr(text, "WINDOW_BYTES", 1 + window % 40)
        assert compact(data) == whole


@pytest.mark.parametrize("item", [1, {"text": "a, b", "list": [1.5]}])
def test_a_long_text_is_decoded_and_encoded_in_pieces(monkeypatch, item):
    monkeypatch.setattr(text, "WINDOW_BYTES", 2_000)
    data, sizes = text.encode({"a": [[item] * 20_000]}), []
    decode, encode = text._decode, text.encode
    monkeypatch.setattr(text, "_decode", lambda given: sizes.append(len(given)) or decode(given))
    monkeypatch.setattr(text, "encode", lambda value: sizes.append(len(made := encode(value))) or made)
    assert compact(data) == data
    assert max(sizes) < 4_100
