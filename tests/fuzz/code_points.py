"""Digests of the words and vocabulary keys that the Unicode tokenizer gives for every code point."""

from hashlib import sha256

from balsadb.kv.search.indexes.words.tokenizers import UNICODE
from balsadb.kv.store.work_meter import WorkMeter

PLANES = 17
CONTEXTS = "{0} A{0}b {0}{0} e\u0301{0}\u0323 \u65e5{0}\u672c \u1100{0} x\\{0}y "
"""Alone, in a word, doubled, between accents that are out of order, in Han, after a jamo, and escaped."""


def digest(plane: int) -> str:
    """Return the digest for 65,536 code points. A surrogate stands for three bytes that are not UTF-8."""
    text = "".join(CONTEXTS.format(chr(code)) for code in range(plane << 16, plane + 1 << 16))
    result = sha256()
    for words in UNICODE.words(text.encode(errors="surrogatepass"), WorkMeter()):
        keys = {word: UNICODE.vocabulary_key(b"\0\0\2%b\0" % word) for word in set(words)}
        result.update(b"".join(map(keys.__getitem__, words)))
    return result.hexdigest()[:16]
