"""Texts that people wrote, as their editors, shells and Windows save them."""

import pytest

from balsadb.errors import UsageError
from balsadb.util.text_file import TEXT_BYTES_MAX, read_secret, read_text

TEXT = "gr\u00fc\u00dfe = 1\n"


@pytest.fixture
def path(tmp_path):
    (file := tmp_path / "saved").touch(0o600)
    return file


@pytest.mark.parametrize("read", [read_text, read_secret])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_byte_order_mark_is_no_part_of_the_text(path, read, encoding):
    path.write_text(TEXT, encoding)
    assert read(str(path), "--file") == TEXT


@pytest.mark.parametrize("read", [read_text, read_secret])
@pytest.mark.parametrize(
    ("text", "encoding"),
    [(TEXT, "cp1252"), ("a", "utf-16"), ("a", "utf-16-le"), ("a", "utf-16-be"), ("a", "utf-32")],
)
def test_another_encoding_is_refused_with_the_file_and_the_remedy(path, read, text, encoding):
    path.write_text(text, encoding)
    with pytest.raises(UsageError) as refusal:
        read(str(path), "--file")
    assert str(refusal.value) == f"--file {path} is not text in UTF-8; save it as UTF-8"


def test_a_file_that_was_named_by_mistake_is_not_read_to_its_end(tmp_path):
    path = tmp_path / "disk.img"
    with open(path, "wb") as file:
        file.truncate(TEXT_BYTES_MAX + 1)
    with pytest.raises(UsageError, match=r"--config .*disk.img has more than 4 MiB; is it the right file"):
        read_text(str(path), "--config")
    with pytest.raises(UsageError, match="--config /: Is a directory"):
        read_text("/", "--config")
