"""The types of the settings of CONFIG SET, which validate a value as Redis does."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

_LONG_MAX: Final = 2**63 - 1
_NUMBER_DIGITS_MAX: Final = 20
_INTEGER: Final = re.compile(rb"0|-?[1-9][0-9]{0,%d}" % (_NUMBER_DIGITS_MAX - 1))
_MEMORY: Final = re.compile(rb"([0-9]{1,%d})(b|k|kb|m|mb|g|gb)?" % _NUMBER_DIGITS_MAX, re.IGNORECASE)
_UNITS: Final = {
    b"": 1,
    b"b": 1,
    b"k": 1000,
    b"kb": 1 << 10,
    b"m": 1000**2,
    b"mb": 1 << 20,
    b"g": 1000**3,
    b"gb": 1 << 30,
}


class BadSettingError(ValueError):
    """A value is invalid for a setting. The exception's argument is the reason, in Redis' wording."""


@dataclass(frozen=True)
class Number:
    """An integer within bounds."""

    default: int
    least: int = 0
    most: int = _LONG_MAX
    memory: bool = False
    """Whether units such as `kb` are understood."""

    def parse(self, text: bytes) -> bytes:
        """Validate a value and return it as CONFIG GET shows it. Raises BadSettingError."""
        if self.memory:
            found = _MEMORY.fullmatch(text)
            if found is None:
                raise BadSettingError(b"argument must be a memory value")
            value = int(found[1]) * _UNITS[(found[2] or b"").lower()]
        elif _INTEGER.fullmatch(text):
            value = int(text)
        else:
            raise BadSettingError(b"argument couldn't be parsed into an integer")
        if not self.least <= value <= self.most:
            raise BadSettingError(b"argument must be between %d and %d inclusive" % (self.least, self.most))
        return b"%d" % value


@dataclass(frozen=True)
class Choice:
    """A setting with a fixed set of values."""

    default: bytes
    words: tuple[bytes, ...] = (b"yes", b"no")

    def parse(self, text: bytes) -> bytes:
        """Validate a value and return it as CONFIG GET shows it. Raises BadSettingError."""
        if text.lower() in self.words:
            return text.lower()
        if self.words == (b"yes", b"no"):
            raise BadSettingError(b"argument must be 'yes' or 'no'")
        raise BadSettingError(b"argument(s) must be one of the following: " + b", ".join(self.words))


type Setting = Number | Choice


def default_of(setting: Setting) -> bytes:
    """Return a setting's default as CONFIG GET shows it."""
    return setting.default if isinstance(setting, Choice) else b"%d" % setting.default
