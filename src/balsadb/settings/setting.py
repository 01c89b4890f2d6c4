"""The declaration of one setting."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, get_args

import msgspec

from balsadb.settings.values import parse_choice, parse_number, parse_text


class Setting(NamedTuple):
    """How users give the value of a field. It stands in the field's `Annotated` type."""

    metavar: str
    help: str
    """The flag's help, in which `{}` stands for the field's default."""
    parse: Callable[[object, str], object] = parse_text
    """Takes what was given and the setting's name, and returns the field's value or raises UsageError."""
    kind: object = str | None
    """The type of the flag's value on the command line."""
    name: str = ""
    """The setting's name, with underscores; by default that of the field."""
    needs: str = ""
    """The name of another setting without which this one is refused."""
    example: str = ""
    """The value to suggest when the setting is missing; by default `metavar`."""
    field: str = ""
    """Set by `settings_of`."""
    is_text: bool = False
    """Whether the field holds a string. Set by `settings_of`."""
    variable_suffix: str = ""
    """Needed if another command reads a variable with the setting's name."""

    @property
    def variable(self) -> str:
        """The name of its environment variable."""
        return f"BALSADB_{self.name.upper()}{self.variable_suffix}"


def number(metavar: str, help: str, low: int, high: int, needs: str = "", example: str = "") -> Setting:
    """Declare a whole number from `low` to `high`."""
    parse = partial(parse_number, low=low, high=high)
    return Setting(metavar, help, parse, int | None, needs=needs, example=example)


def choice(choices: str, help: str) -> Setting:
    """Declare one of several words, written as `yes|no`."""
    return Setting(choices, help, partial(parse_choice, choices=choices.split("|")))


def settings_of(config: type[msgspec.Struct]) -> dict[str, Setting]:
    """Return the settings that the fields of `config` declare, in their order, by their key in a file."""
    found = {}
    for field in msgspec.structs.fields(config):
        if not get_args(field.type):
            continue
        kind, setting = get_args(field.type)
        name = setting.name or field.name
        found[name.replace("_", "-")] = setting._replace(
            name=name,
            help=setting.help.format(field.default),
            field=field.name,
            is_text=kind in (str, str | None),
        )
    return found
