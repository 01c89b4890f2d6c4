"""Texts that people wrote, as their editors, shells and Windows save them."""

import os
import stat

import pytest

from balsadb.errors import UsageError
from balsadb.util.text_file import TEXT_BYTES_MAX, plain, plain_file, read_text

TEXT = "gr\u00fc\u00dfe = 1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_what_a_mark_says_is_believed_and_the_text_is_the_same(encoding):
    assert plain(TEXT.encode(encoding)) == TEXT.encode()


@pytest.mark.parametrize("mark", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_marks_of_either_byte_order_are_known(mark):
    assert plain(f"\ufeff{TEXT}".encode(mark)) == TEXT.encode()


@pytest.mark.parametrize("data", [b"", b"\xff\xfe\x00", b"\xfe\xff\xd8\x00", b"\xfc\n"])
def test_bytes_that_are_no_text_of_that_kind_stay_as_they_are(data):
    assert plain(data) == data


def test_a_file_that_was_named_by_mistake_is_not_read_to_its_end(tmp_path):
    path = tmp_path / "disk.img"
    with open(path, "wb") as file:
        file.truncate(TEXT_BYTES_MAX + 1)
    with pytest.raises(UsageError, match=r"--config .*disk.img has more than 4 MiB; is it the right file"):
        read_text(str(path), "--config")
    with pytest.raises(UsageError, match="--config /: Is a directory"):
        read_text("/", "--config")


def test_a_library_gets_the_file_itself_or_a_copy_without_marks_that_no_other_user_can_read(tmp_path):
    path = tmp_path / "key"
    path.write_text(TEXT, encoding="utf-8")
    with plain_file(str(path), "--key") as name:
        assert name == str(path)
    path.write_text(TEXT, encoding="utf-16")
    with plain_file(str(path), "--key") as name, open(name, "rb") as copy:
        assert copy.read() == TEXT.encode()
        assert stat.S_IMODE(os.fstat(copy.fileno()).st_mode) == 0o600
    assert not os.path.exists(name)


def test_a_library_may_open_what_comes_from_a_pipe_more_than_once():
    reading, writing = os.pipe()
    os.write(writing, TEXT.encode())
    os.close(writing)
    try:
        with plain_file(f"/dev/fd/{reading}", "--key") as name:
            for _ in range(2):
                with open(name, "rb") as copy:
                    assert copy.read() == TEXT.encode()
    finally:
        os.close(reading)
