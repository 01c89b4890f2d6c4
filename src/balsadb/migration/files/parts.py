"""Resolves a path to the files to import.

Since Redis 7.0 the AOF is a directory with a base file, incremental files and a manifest that lists them. The
path of any of these selects them all, because one file alone is incomplete.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Final, NamedTuple

from balsadb.errors import DataError, StorageError, UsageError
from balsadb.migration.files.input import Input

STANDARD_INPUT: Final = "-"
_SUFFIXES: Final = ("", ".gz", ".zst")
_MANIFEST: Final = re.compile(r"(?!temp-).*\.manifest(\.gz|\.zst)?", re.DOTALL)
_PART: Final = re.compile(r"(?P<prefix>.*)\.(?P<number>\d+)\.(?P<kind>base|incr)\.(rdb|aof)(\.gz|\.zst)?")
_MANIFEST_BYTES_MAX: Final = 1024 * 1024
_COPY_AGAIN: Final = "Copy the whole directory again, while the server does not rewrite it"


class Part(NamedTuple):
    """An open RDB or AOF file to import. It can be read more than once."""

    name: str
    file: IO[bytes]

    @property
    def size(self) -> int:
        """The file size in bytes."""
        return os.fstat(self.file.fileno()).st_size


class Parts(NamedTuple):
    """The RDB or AOF files of one import, in the order in which Redis loads them."""

    files: list[Part]
    has_manifest: bool


@contextmanager
def open_parts(name: str) -> Iterator[Parts]:
    """Open all files up front, so that a concurrent AOF rewrite can't delete one before it is read."""
    with ExitStack() as stack:
        if name == STANDARD_INPUT:
            yield Parts([stack.enter_context(_spooled("standard input", sys.stdin.buffer))], False)
            return
        manifest = _find_manifest(Path(name))
        paths = [Path(name)] if manifest is None else _listed(manifest)
        yield Parts([stack.enter_context(_opened(path)) for path in paths], manifest is not None)


def is_named_as_base(name: str) -> bool:
    """Return whether a file name is that of an AOF base file."""
    match = _PART.fullmatch(name)
    return match is not None and match["kind"] == "base"


@contextmanager
def _opened(path: Path) -> Iterator[Part]:
    with open(path, "rb") as file:
        if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            yield Part(str(path), file)
        else:
            with _spooled(str(path), file) as part:
                yield part


@contextmanager
def _spooled(name: str, pipe: IO[bytes]) -> Iterator[Part]:
    """Copy a pipe to a temporary file, so that its data can be validated before any key is imported."""
    with ExitStack() as stack:
        try:
            file = stack.enter_context(tempfile.TemporaryFile(buffering=0))
            with open(file.fileno(), "wb", closefd=False) as writer:
                shutil.copyfileobj(pipe, writer)
        except OSError as error:
            raise StorageError(
                f"{name} can't be copied to a temporary file: {error.strerror or error}. "
                "Nothing was imported. Set TMPDIR to a directory that has room for it"
            ) from None
        yield Part(name, file)


def _find_manifest(path: Path) -> Path | None:
    if path.is_dir():
        found = _manifests(path)
        if len(found) != 1:
            has = f"{len(found)} manifests" if found else "no manifest"
            raise UsageError(f"{path} has {has}. Name a dump.rdb, an appendonlydir or its manifest")
        return found[0]
    if _MANIFEST.fullmatch(path.name):
        return path
    if not path.is_file():
        return None
    path = path.resolve()
    match = _PART.fullmatch(path.name)
    for manifest in _manifests(path.parent):
        # After an upgrade from Redis 6, the AOF base file is still named appendonly.aof, without a suffix.
        prefix = manifest.name.rpartition(".manifest")[0]
        if prefix == (match["prefix"] if match else re.sub(r"\.(gz|zst)$", "", path.name)):
            if path not in _listed(manifest):
                raise UsageError(
                    f"{manifest} does not list {path.name}, so it is outdated. Name the manifest"
                )
            return manifest
    if match and match["kind"] == "incr":
        raise UsageError(f"{path} has only the latest writes, and no manifest is beside it. {_COPY_AGAIN}")
    return None


def _manifests(directory: Path) -> list[Path]:
    try:
        return sorted(path for path in directory.iterdir() if _MANIFEST.fullmatch(path.name))
    except PermissionError:  # the directory can't be listed, but the named file may still be readable
        return []


def _listed(manifest: Path) -> list[Path]:
    """Return the base file and the incremental files of a manifest."""
    rows = _read_manifest(manifest)
    names = [name for wanted in "bi" for kind, name in rows if kind == wanted]
    if not names or len(set(names)) < len(names) or [kind for kind, _ in rows].count("b") > 1:
        raise _damaged(manifest, "it lists no file, a file twice, or two base files")
    paths = [_existing(manifest, name) for name in names]
    numbers = [int(m["number"]) for name in names if (m := _PART.fullmatch(name)) and m["kind"] == "incr"]
    for other in manifest.parent.iterdir():
        match = _PART.fullmatch(other.name)
        if match and match["kind"] == "incr" and manifest.name.startswith(f"{match['prefix']}.manifest"):
            is_history = ("h", other.name) in rows
            if int(match["number"]) > max(numbers, default=0) and not is_history and other.stat().st_size:
                raise _damaged(manifest, f"it does not list {other.name}, which has later writes")
    return paths


def _read_manifest(manifest: Path) -> list[tuple[str, str]]:
    """Return the type and the name of each file: (b)ase, (i)ncremental, or (h)istory."""
    with open(manifest, "rb") as file:
        text = os.fsdecode(Input(str(manifest), file).peek(_MANIFEST_BYTES_MAX))
    if not text.endswith("\n"):
        raise _damaged(manifest, "it ends too early")
    rows: list[tuple[str, str]] = []
    for line in text.splitlines():
        if line.strip() and not line.startswith("#"):
            try:
                words = shlex.split(line)
                row = dict(zip(words[::2], words[1::2], strict=True))
            except ValueError:
                row = {}
            if row.get("type") not in ("b", "i", "h") or not row.get("file") or os.sep in row["file"]:
                raise _damaged(manifest, f"the line {line[:200]!r} names no file of its directory")
            rows.append((row["type"], row["file"]))
    return rows


def _existing(manifest: Path, name: str) -> Path:
    for suffix in _SUFFIXES:
        if os.path.isfile(path := manifest.parent / (name + suffix)):
            return path
    raise DataError(str(manifest), None, f"it lists {name}, which is missing", _COPY_AGAIN)


def _damaged(manifest: Path, problem: str) -> DataError:
    return DataError(str(manifest), None, f"it is damaged: {problem}", _COPY_AGAIN)
