"""A password file is never weaker than it looks."""

import base64
import random
import textwrap

import pytest

from balsadb.errors import UsageError
from balsadb.server.auth.default_user import Passwords
from balsadb.util.password_file import count_passwords, read_passwords
from balsadb.util.password_strength import can_be_guessed


def secret(size, seed=0):
    return random.Random(size + 1_000 * seed).randbytes(size)


def in_base64(size, seed=0):
    return base64.b64encode(secret(size, seed)).decode()


def wrapped(text, width, end="\n"):
    return "".join(line + end for line in textwrap.wrap(text, width, break_on_hyphens=False)).encode()


SHORT_ENDS = [
    *(wrapped(in_base64(size), 64) for size in range(49, 64)),
    *(wrapped(in_base64(size), 76) for size in range(58, 73)),
    wrapped(in_base64(50), 64, "\r\n"),
    wrapped(in_base64(50), 64).translate(None, b"=+/"),
    wrapped(in_base64(56), 64).translate(bytes.maketrans(b"+/", b"-_")),
    wrapped(secret(32).hex(), 60),
    wrapped(secret(33).hex(), 64),
    wrapped(base64.b32encode(secret(48)).decode(), 76),
]


@pytest.mark.parametrize("content", SHORT_ENDS, ids=range(len(SHORT_ENDS)))
def test_the_short_end_of_a_wrapped_secret_does_not_log_in(content):
    said = []
    passwords = Passwords(lambda: read_passwords(content.decode(), "the file", said.append))
    first, end = content.split()
    assert [passwords.accepts(one) for one in (end, end + b"\n", b"other\n" + end)] == [False] * 3
    assert [passwords.accepts(one) for one in (first, first + end, content)] == [True] * 3
    assert count_passwords(passwords.valid) == 1
    assert ["one wrapped secret" in one and end.decode() not in one.split() for one in said] == [True]


def test_a_long_end_may_be_a_new_password_and_gets_a_caution():
    said = []
    content = wrapped(in_base64(80), 64)
    assert read_passwords(content.decode(), "the file", said.append) == tuple(content.split())
    assert ["wrapped" in sentence for sentence in said] == [True]


@pytest.mark.parametrize("size", [97, 144, 200])
def test_three_lines_are_refused_with_their_cause(size):
    with pytest.raises(UsageError, match="look like one wrapped secret"):
        read_passwords(wrapped(in_base64(size), 64).decode(), "the file")


@pytest.mark.parametrize(
    "lines",
    [
        (secret(32).hex(), secret(32, 1).hex()),
        (secret(32).hex(), secret(8).hex()),
        (secret(32).hex(), "short"),
        (in_base64(48), in_base64(48, 1)),
        (in_base64(48), "a-long-enough-secret"),
        (in_base64(32), in_base64(6)),
        (in_base64(6), in_base64(48)),
        ("old", "older"),
    ],
)
def test_an_old_and_a_new_password_are_both_valid(lines):
    said = []
    found = read_passwords("\n".join(lines), "the file", said.append)
    assert (found, count_passwords(found)) == (tuple(line.encode() for line in lines), 2)
    assert [sentence for sentence in said if "wrapped" in sentence] == []


@pytest.mark.parametrize(("other", "cautions"), [("---", 1), ("EOF", 1), (secret(32, 1).hex(), 0)])
def test_a_weak_line_beside_a_strong_one_gets_a_caution(other, cautions):
    said = []
    read_passwords(f"{other}\n{secret(32).hex()}\n", "the file", said.append)
    assert ["can be guessed" in sentence for sentence in said] == [True] * cautions


@pytest.mark.parametrize(
    "password",
    [
        *("x", "hunter2", "Xk3+9w==", "31415926535", "changeme123456", "P@ssw0rd2027!", "balsadb-secret"),
        *("a" * 64, "abc123" * 9, "abcdefghijklmnopqrstuvwxyz", "12345678901234567890"),
    ],
)
def test_what_can_be_guessed(password):
    assert can_be_guessed(password.encode())


def test_random_passwords_and_long_phrases_cannot_be_guessed():
    made = [text for seed in range(300) for text in (secret(16, seed).hex(), in_base64(15, seed))]
    assert [one for one in [*made, "correct horse battery staple"] if can_be_guessed(one.encode())] == []
