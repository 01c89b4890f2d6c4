"""Command lines and settings in our deployment files, judged by the parser of `balsadb` itself."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import typer

from balsadb.cli.alone import complete
from balsadb.cli.main import app
from balsadb.server.config import SETTINGS, ServeConfig, make_config

SERVE = typer.main.get_command(app).commands["serve"]  # type: ignore[attr-defined]
_LAST_STAGE = (Path(__file__).parents[2] / "Dockerfile").read_text().rpartition("\nFROM ")[2]
IMAGE_VARIABLES = dict(re.findall(r"(BALSADB_\w+)=(\S+)", _LAST_STAGE))


def parse_serve(words: Sequence[str], environment: dict[str, str]) -> ServeConfig:
    """Do with a command line what `balsadb serve` does, but for the serving."""
    assert words[0] == "serve"
    context = SERVE.make_context("serve", _with_values_joined(words[1:]))
    given = {name: value for name, value in context.params.items() if value not in (None, [], ())}
    for name, value in environment.items():
        setting = name.removeprefix("BALSADB_").lower()
        if name.startswith("BALSADB_"):
            assert setting.replace("_", "-") in SETTINGS, f"balsadb serve has no {name}"
            given.setdefault(setting, value == "1" if setting == "insecure" else value)
    return make_config(complete(given))


def _with_values_joined(words: Sequence[str]) -> list[str]:
    joined: list[str] = []
    for word in words:
        if word.startswith("--"):
            joined.append(word)
        else:
            assert joined, f"{word} belongs to no flag"
            assert "=" not in joined[-1], f"{word} belongs to no flag"
            joined[-1] += f"={word}"
    return joined
