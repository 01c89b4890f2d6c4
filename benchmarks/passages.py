"""Real text for `text.py`: English dictionaries and manuals of Debian 12, and queries drawn from them.

docs/performance.md credits the authors. The packages are downloaded once, and not installed. Their passages
are kept in build/.
"""

from __future__ import annotations

import gzip
import random
import re
import subprocess
import tarfile
import tempfile
from collections import Counter
from collections.abc import Iterator
from enum import Enum
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import Stemmer

from harness import BenchError, require_program, say

SOURCES = {
    "gcide": ("dict-gcide", r"\.dict\.dz$"),
    "wordnet": ("dict-wn", r"\.dict\.dz$"),
    "foldoc": ("dict-foldoc", r"\.dict\.dz$"),
    "linux": ("linux-doc-6.1", r"/Documentation/(?!translations/).*\.(rst|txt)\.gz$"),
    "python": ("python3.11-doc", r"\.rst\.txt$"),
    "perl": ("perl-doc", r"\.pod$"),
}
"""The package of each tag, and which of its files have text."""
KEPT = Path(__file__).parents[1] / "build/passages.tsv"
DISTINCT = 100_000
QUESTION_WORDS = 7
_PASSAGE = re.compile(r"\S.{995}\S*")
_DECORATION = re.compile(r"\[1913 Webster\]|[-=~^*+]{4,}|[\\\x00-\x1f]")
"""Also backslashes, which only BalsaDB would take for escapes."""
_STOP_WORDS = frozenset(
    [
        "about",
        "above",
        "after",
        "again",
        "against",
        "because",
        "been",
        "before",
        "being",
        "below",
        "between",
        "both",
        "does",
        "doing",
        "down",
        "during",
        "each",
        "from",
        "further",
        "have",
        "having",
        "here",
        "hers",
        "herself",
        "himself",
        "into",
        "itself",
        "just",
        "more",
        "most",
        "myself",
        "once",
        "only",
        "other",
        "ours",
        "ourselves",
        "over",
        "same",
        "should",
        "some",
        "such",
        "than",
        "that",
        "their",
        "theirs",
        "them",
        "themselves",
        "then",
        "there",
        "these",
        "they",
        "this",
        "those",
        "through",
        "under",
        "until",
        "very",
        "were",
        "what",
        "when",
        "where",
        "which",
        "while",
        "whom",
        "will",
        "with",
        "your",
        "yours",
        "yourself",
        "yourselves",
    ]
)
"""Those of four or more letters that any of the systems drops."""


class Passage(NamedTuple):
    """One document. A newer one has a higher number."""

    number: int
    source: str
    text: str


class Kind(Enum):
    """A kind of query, and its row in a table."""

    QUESTION = "a question of seven words"
    WORD = "a rare word"
    PHRASE = "a phrase of two words"
    TAG = "counting a tag"
    NEWEST = "the newest ten"


def _texts(package: str, pattern: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="balsadb-passages-") as directory:
        download = [require_program("apt-get", "apt"), "download", package]
        done = subprocess.run(download, cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode:
            raise BenchError(f"can't download Debian 12's package {package}: {done.stderr}")
        unpack = ["dpkg-deb", "--fsys-tarfile", *map(str, Path(directory).glob("*.deb"))]
        with (
            subprocess.Popen(unpack, stdout=subprocess.PIPE) as process,
            tarfile.open(fileobj=process.stdout, mode="r|") as archive,
        ):
            for member in archive:
                if (
                    member.isfile()
                    and re.search(pattern, member.name)
                    and (file := archive.extractfile(member))
                ):
                    data = gzip.decompress(file.read()) if member.name.endswith("z") else file.read()
                    yield data.decode(errors="ignore")


def _collect() -> list[str]:
    """Return distinct passages, each after its source and a tab, in a fixed random order."""
    found: dict[str, str] = {}
    for source, (package, pattern) in SOURCES.items():
        say(f"downloading {package}")
        text = " ".join(_DECORATION.sub(" ", " ".join(_texts(package, pattern))).split())
        found.update(dict.fromkeys(_PASSAGE.findall(text), source))
    if len(found) < DISTINCT:
        raise BenchError(f"the packages have only {len(found):,} passages")
    return [f"{found[text]}\t{text}" for text in random.Random(1).sample(sorted(found), DISTINCT)]


def passages(count: int) -> list[Passage]:
    """Return passages of about 1,000 characters. Beyond `DISTINCT`, their texts repeat."""
    if not KEPT.exists():
        KEPT.parent.mkdir(exist_ok=True)
        KEPT.write_text("\n".join(_collect()), encoding="utf-8")
    lines = [line.split("\t") for line in KEPT.read_text(encoding="utf-8").split("\n")]
    return [Passage(number, *lines[number % DISTINCT]) for number in range(count)]


def _is_plain(word: str) -> bool:
    return bool(re.fullmatch("[a-z]{4,20}", word)) and word not in _STOP_WORDS


def draw_queries(stored: list[Passage], count: int) -> dict[Kind, list[str]]:
    """Return `count` queries of each kind, as words between spaces. No query for text occurs twice.

    The words of a question or a phrase come from one passage, so frequent words are asked for more often.
    """
    chance = random.Random(1)
    stem = Stemmer.Stemmer("english").stemWord
    frequencies = Counter(word for one in stored for word in re.findall("[a-z]+", one.text.lower()))
    stems: Counter[str] = Counter()
    for word, frequency in frequencies.items():
        stems[stem(word)] += frequency
    found: dict[Kind, dict[str, None]] = {Kind.QUESTION: {}, Kind.WORD: {}, Kind.PHRASE: {}}
    for passage in stored:
        words = passage.text.lower().split()
        plain = list({stem(word): word for word in words if _is_plain(word)}.values())
        if len(plain) >= QUESTION_WORDS:
            found[Kind.QUESTION][" ".join(chance.sample(plain, QUESTION_WORDS))] = None
        if rare := [word for word in plain if stems[stem(word)] <= 2]:
            found[Kind.WORD][chance.choice(rare)] = None
        if pairs := [pair for pair in pairwise(words) if all(map(_is_plain, pair))]:
            found[Kind.PHRASE][" ".join(chance.choice(pairs))] = None
        if min(map(len, found.values())) >= count:
            of_text = {kind: list(queries)[:count] for kind, queries in found.items()}
            return {**of_text, Kind.TAG: [one.source for one in stored[:count]], Kind.NEWEST: [""] * count}
    raise BenchError(f"{len(stored):,} passages are too few for {count} queries")
