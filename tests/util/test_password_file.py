"""Where passwords come from: a file that no other user may read, with one line in it."""

import os

import pytest

from balsadb.errors import UsageError
from balsadb.util.password_file import (
    PASSWORD_BYTES_MAX,
    read_password,
    read_password_file,
    read_passwords_file,
)


def password_file(path, content, mode=0o600):
    path.write_bytes(content)
    path.chmod(mode)
    return str(path)


@pytest.mark.parametrize(
    ("content", "password"),
    [
        (b"secret", b"secret"),
        (b"secret\n", b"secret"),
        (b"secret\r\n", b"secret"),
        (b" two words \n", b" two words "),
        (b"\xef\xbb\xbfsecret\r\n", b"secret"),
        ("sec\u00fcre\r\n\r\n".encode(), "sec\u00fcre".encode()),
        (b"\nsecret\n\n  \n", b"secret"),
        (b"secret\r", b"secret"),
        (b"  \n", b"  "),
        (b"x" * PASSWORD_BYTES_MAX + b"\n", b"x" * PASSWORD_BYTES_MAX),
    ],
)
def test_a_password_is_the_line_of_its_file(tmp_path, content, password):
    assert read_password_file(password_file(tmp_path / "p", content)) == password


@pytest.mark.parametrize("mode", [0o604, 0o644, 0o444, 0o660, 0o602])
def test_a_world_readable_or_group_writable_file_is_refused_with_the_remedy(tmp_path, mode):
    path = password_file(tmp_path / "p", b"hunter2", mode)
    with pytest.raises(UsageError, match=f"mode {mode:04o}.*chmod 600") as refusal:
        read_password_file(path)
    assert "hunter2" not in str(refusal.value)


def test_a_file_that_its_group_may_read_is_taken_as_containers_have_it_mounted(tmp_path):
    said = []
    assert (
        read_passwords_file(password_file(tmp_path / "p", b"hunter2", 0o440), caution=said.append)[0]
        == b"hunter2"
    )
    assert ["can be read by its group" in sentence for sentence in said] == [True]


def test_blanks_that_may_not_be_meant_are_mentioned(tmp_path):
    said = []
    assert (
        read_passwords_file(password_file(tmp_path / "p", b"hunter2 \n"), caution=said.append)[0]
        == b"hunter2 "
    )
    assert ["blanks" in sentence and "hunter" not in sentence for sentence in said] == [True]


def test_a_variable_may_have_the_mark_and_the_line_end_of_the_file_that_it_comes_from():
    assert read_password("\ufeffsecret\r".encode(), "BALSADB_PASSWORD") == b"secret"


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (b"", "is empty"),
        (b"\n", "is empty"),
        (b"hunter2\nhunter3\nhunter4\n", "has 3 lines"),
        (b"# production\nhunter2\n", "no comment"),
        (b"#production\nhunter2\n", "no comment"),
        (b"hunter2\0", "UTF-8"),
        (b"hunter2\xff", "UTF-8"),
        ("hunter2\r\n".encode("utf-16"), "UTF-8"),
        ("hunter2\r\n".encode("utf-16-le"), "UTF-8"),
        (b"hunter2" * PASSWORD_BYTES_MAX, "at most 1024 bytes"),
    ],
)
def test_what_is_no_password_is_refused_and_not_shown(tmp_path, content, problem):
    with pytest.raises(UsageError, match=problem) as refusal:
        read_password_file(password_file(tmp_path / "p", content))
    assert "hunter" not in str(refusal.value)


def test_a_file_that_is_not_there_gives_a_sentence(tmp_path):
    with pytest.raises(UsageError, match=r"--password-file .*nothing: No such file"):
        read_password_file(str(tmp_path / "nothing"))


def test_a_pipe_of_a_shell_can_be_given(tmp_path):
    reading, writing = os.pipe()
    os.write(writing, b"secret\n")
    os.close(writing)
    try:
        assert read_password_file(f"/dev/fd/{reading}") == b"secret"
    finally:
        os.close(reading)


def test_a_password_that_begins_like_a_comment_can_be_rotated(tmp_path):
    path, cautions = tmp_path / "password", []
    path.write_text("#ai%EQie!^i\nnew\n")
    path.chmod(0o600)
    assert read_passwords_file(str(path), caution=cautions.append) == (b"#ai%EQie!^i", b"new")
    assert "not a comment" in cautions[0]
