"""Turns the tables of `unicode_tables` into mappings for `str.translate`.

A table is a sorted list of entries. Each has a code point in five hexadecimal digits, and says what becomes
of the characters from there to the next entry:

    00041+20       a number is added to the code point
    000DF=73,73    they are replaced by these characters, or by none
"""

from __future__ import annotations

from bisect import bisect
from typing import Final

from balsadb.kv.search.indexes.words import unicode_tables

SEPARATOR: Final = "\0"
"""What `SPELLINGS` has for each character that separates words. No word can contain it."""
_REMEMBERED_MAX: Final = 16_384
_LAST_LISTED: Final = 0xFFFFF


class _Translation(dict[int, str]):
    """Decodes an entry when a text first needs it, so loading a table takes almost no time."""

    def __init__(self, table: str) -> None:
        self._entries = table.split()

    def __missing__(self, code: int) -> str:
        rule = self._entries[bisect(self._entries, f"{min(code, _LAST_LISTED):05X}~") - 1][5:]
        if rule.startswith("="):
            result = "".join([chr(int(number, 16)) for number in rule[1:].split(",") if number])
        else:
            result = chr(code + int(rule, 16))
        if len(self) >= _REMEMBERED_MAX:
            self.clear()
        self[code] = result
        return result


SPELLINGS: Final = _Translation(unicode_tables.SPELLINGS)
"""Each character as a word has it: case-folded, and without variants of width, font or position."""
SYMBOLS: Final = _Translation(unicode_tables.SYMBOLS)
"""Keeps emoji, currency signs and the other symbols beyond ASCII, and deletes everything else."""
BASE_LETTERS: Final = _Translation(unicode_tables.BASE_LETTERS)
"""Each character of a word without its accents."""
