"""How commands are declared: `Family.command` for a command, and `sub` for a subcommand such as CLIENT ID."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from balsadb.kv.commands.needs import Prefetch
from balsadb.kv.commands.spec import CATEGORIES, Command, Handler, Kind, Subcommand
from balsadb.protocol.command_slots import COMBINED
from balsadb.protocol.key_specs import KeySpec, parse_specs

_CATEGORY: Final = {"sorted-set": "sortedset", "generic": "keyspace", "transactions": "transaction"}
"""Maps a command's `group` in COMMAND DOCS to its ACL category, where the two names differ."""


class Family:
    """Collects the commands of a module, and holds their default group, ACL category and feature level."""

    def __init__(self, group: str, category: str = "", level: int = 3) -> None:
        self.commands: list[Command] = []
        self._group = group
        self._category = category
        self._level = level

    def command(
        self,
        name: str,
        arity: int,
        since: str,
        flags: str,
        keys: str = "",
        syntax: str = "",
        summary: str = "",
        *,
        handler: Handler | None = None,
        prefetch: Prefetch | None = None,
        group: str = "",
        categories: str = "",
        notes: str = "",
        tips: str = "",
        unlogged: bool = False,
        kind: Kind | None = None,
        level: int = 0,
        subcommands: tuple[Subcommand, ...] = (),
    ) -> Callable[[Handler], Handler]:
        """Declare a command. Flags, categories and tips are those of COMMAND INFO, separated by spaces.

        Used as a decorator, this takes the decorated function as the handler and its docstring as the
        summary. A function that serves several commands is passed as `handler`. A command without a handler
        is answered by the server, not by the state machine.

        `keys` holds the key specifications in the notation of `key_specs.parse_specs`, and `notes` is a
        remark on the first specification. `categories` are added to those that follow from the group and the
        flags; `-name` removes one. `kind` says whether a command is a read or a write when its flags don't;
        such a command gets neither @read nor @write.
        """
        group = group or self._group
        words = flags.split()
        found = set(categories.split()) | ({"blocking"} & set(words))
        if not subcommands:
            found.add(self._category or _CATEGORY.get(group, group))
        if kind is None and ("write" in words or "readonly" in words):
            found.add("write" if "write" in words else "read")
        found.add("fast" if "fast" in words or "fast" in found else "slow")
        specs = parse_specs(keys.encode(), notes.encode())
        first, last, step = _legacy(specs)
        command = Command(
            name=name.encode(),
            arity=arity,
            flags=_split(flags),
            first_key=first,
            last_key=last,
            step=step,
            kind=kind or Kind.LOCAL,
            handler=None,
            summary=summary.encode(),
            group=group.encode(),
            since=since.encode(),
            categories=tuple(
                one for one in CATEGORIES if one.decode() in found and f"-{one.decode()}" not in found
            ),
            tips=_split(tips),
            subcommands=subcommands,
            syntax=b"subcommand [argument ...]" if subcommands else syntax.encode(),
            specs=specs,
            waits=False,
            level=level or self._level,
            unlogged=unlogged,
            prefetch=prefetch or Prefetch(),
            is_for_all_slots=name in ("SCAN", "FLUSHALL") or name.encode() in COMBINED,
            is_fast="fast" in flags.split(),
        )
        self.commands.append(command)
        if handler is not None:
            _attach(command, handler)
        return partial(_attach, command)


def _attach(command: Command, handler: Handler) -> Handler:
    """Give a command its handler and summary, so that the state machine runs the command."""
    command.handler = handler
    command.summary = _summary(command.summary or (handler.__doc__ or "").encode())
    command.waits = b"blocking" in command.flags
    if command.kind is Kind.LOCAL:
        command.kind = Kind.WRITE if b"write" in command.flags else Kind.READ
    return handler


def _summary(text: bytes) -> bytes:
    """Return a docstring as one line without the final period."""
    return b" ".join(text.split()).removesuffix(b".")


def sub(
    name: str,
    arity: int,
    flags: str,
    summary: str,
    categories: str = "slow",
    *,
    level: int = 1,
    syntax: str = "",
) -> Subcommand:
    """Declare a subcommand, to be passed in `subcommands` to `Family.command`."""
    return Subcommand(
        name.encode(), arity, summary.encode(), _split(flags), _split(categories), level, syntax.encode()
    )


def _split(text: str) -> tuple[bytes, ...]:
    return tuple(text.encode().split())


def _legacy(specs: tuple[KeySpec, ...]) -> tuple[int, int, int]:
    """Return COMMAND INFO's first key, last key and step, for clients that don't use key specifications."""
    ranges = [spec for spec in specs if spec.first and not spec.counted and not spec.keyword]
    if not ranges:
        return 0, 0, 0
    end = ranges[-1]
    return ranges[0].first, end.first + end.last if end.last >= 0 else end.last, end.step
