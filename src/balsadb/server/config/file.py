"""Reads the TOML file of `--config`."""

from __future__ import annotations

import re
import tomllib
import unicodedata
from pathlib import Path

from balsadb.errors import UsageError
from balsadb.settings.of_redis import advise, is_of_redis
from balsadb.settings.serve import SETTINGS
from balsadb.util.text_file import read_text

_DIRECTIVE = re.compile(r"^[ \t]*([A-Za-z][\w-]*)[ \t]+([^=\s].*)$", re.MULTILINE)
"""A line of redis.conf: a name and values, with no equals sign between them."""
_WORD = re.compile(r""""([^"]*)"|'([^']*)'|(\S+)""")


def read_config_file(path: str | Path) -> dict[str, object]:
    """Read a TOML file into settings by name. An unknown key raises UsageError."""
    text = read_text(str(path), "--config").replace("\r\n", "\n").replace("\r", "\n")
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        _refuse_redis_conf(path, text)
        raise UsageError(f"--config {path} is not TOML: {error}{_slip(text, str(error))}") from None
    settings: dict[str, object] = {}
    for key, value in table.items():
        name = key.lower().replace("_", "-")
        if name not in SETTINGS and is_of_redis(name):
            advice = advise([(name, [str(value)])], False)
            raise UsageError(f"--config {path}: unknown key {key!r}, which is a setting of Redis\n{advice}")
        if name not in SETTINGS:
            raise UsageError(f"--config {path}: unknown key {key!r}; known are {', '.join(SETTINGS)}")
        if settings.setdefault(name.replace("-", "_"), value) is not value:
            raise UsageError(f"--config {path} has {name} twice")
    return settings


def _refuse_redis_conf(path: str | Path, text: str) -> None:
    """Raise UsageError with advice for each line, if the text is a redis.conf."""
    lines = [
        (name.lower(), ["".join(word) for word in _WORD.findall(rest)])
        for name, rest in _DIRECTIVE.findall(text)
    ]
    if any(is_of_redis(name) for name, _ in lines):
        raise UsageError(f"--config {path} is not TOML, but a redis.conf. Here:\n{advise(lines, False)}")


def _slip(text: str, error: str) -> str:
    """Return a hint for TOML errors that are easy to overlook: non-ASCII characters and missing quotes."""
    place = re.search(r"at line (\d+)", error)
    line = text.split("\n")[int(place[1]) - 1] if place else ""
    if strange := next((c for c in line if not c.isascii()), None):
        return f": there is a {unicodedata.name(strange, 'strange character').lower()} in this line"
    if re.match(r"""[^=]*=\s*[^\s"'\[{]""", line):
        return '; a text stands between "quotes"'
    return ""
