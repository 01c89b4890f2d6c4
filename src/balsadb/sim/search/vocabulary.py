"""The keys, values and words that the documents and queries of one run are made of."""

from __future__ import annotations

import random
from typing import Final

HASHES: Final = "hashes"
DOCUMENTS: Final = "documents"
"""The names of the two indexes."""
TAGS: Final = "m0", "m0", "m1", "M1", "m10", "x", "Ära", ""
NUMBERS: Final = -1, 0, 1, 1.5, 2, 10
_FAMILIES: Final = (
    ("english", "run Runs running rung runner"),
    ("english", "die dying died sky skies cat cats cart"),
    ("english", "happy happiness user_id 42 420 ﬁle files \uff26\uff49\uff4c\uff45"),
    ("english", "résumé resume resumes naïve naive Łódź lodz"),
    ("french", "café cafe CAFÉS cafe\u0301 cheval chevaux"),
    ("german", "Haus Häuser hauses Straße strasse"),
    ("portuguese", "informação informações informacao"),
    ("russian", "новый Новая новыи"),
    ("greek", "λόγος ΛΟΓΟΣ λόγοι"),
    ("english", "東京 東京都 京都 京 東京タワー 都"),
    ("english", "数据库 数据 库 db数据 한국어 한국"),
)
"""Words that share stems, prefixes or folded forms, each with the language that relates them."""
_SEPARATORS: Final = *[" "] * 16, ", ", "-", ".\n", "\u2019", "\u00a0", "—", "。", "🙂", " “", "™ "
_COORDINATES: Final = range(48, 58)
"""In a hash they are digits."""


def to_argv(*words: object) -> list[bytes]:
    """Return the words of a command as bytes."""
    return [word if isinstance(word, bytes) else str(word).encode() for word in words]


class Vocabulary:
    """Few enough words that most queries find something."""

    def __init__(self, rng: random.Random, keys: int) -> None:
        self.rng = rng
        self.keys = [f"doc{number}" for number in range(keys)]
        self._main, self._minor = rng.sample((HASHES, DOCUMENTS), 2)
        families = rng.sample(_FAMILIES, rng.choice((1, 2, 3)))
        self.languages = ["english", *[language for language, _ in families]]
        self._words = ["the", *[word for _, words in families for word in words.split()]]
        rng.shuffle(self._words)

    def index(self) -> str:
        """Return an index's name. One of them gets most documents and searches."""
        return self._main if self.rng.random() < 0.85 else self._minor

    def key(self) -> str:
        """Return a key, which rarely has no prefix of an index."""
        return self.rng.choice(self.keys) if self.rng.random() < 0.97 else "other"

    def word(self) -> str:
        """Return a word. Some are frequent, and some so rare that an index loses and regains them."""
        if self.rng.random() < 0.08:
            return f"rare{self.rng.randrange(12)}"
        return self._words[int(len(self._words) * self.rng.random() ** 2)]

    def text(self) -> str:
        """Return a text, which may be empty."""
        count = self.rng.choice((0, 1, 1, 2, 3, 3, 5, 8, 14))
        return "".join(self.word() + self.rng.choice(_SEPARATORS) for _ in range(count))

    def vector(self) -> list[int]:
        """Return the coordinates of a vector."""
        return self.rng.choices(_COORDINATES, k=4)
