"""The commands of one family, each described where its handler stands."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.spec import Command, Handler, Kind, Subcommand
from balsadb.kv.protocol.features import TYPES
from balsadb.kv.protocol.key_specs import KeySpec, parse_specs

_CATEGORY: Final = {b"sorted-set": b"sortedset", b"generic": b"keyspace", b"server": b"keyspace"}
"""How the ACL calls a group, where it has another name for it."""


class Family:
    """Commands of one group. All texts are as COMMAND INFO of Redis has them, words between blanks."""

    def __init__(self, group: str, category: str = "", level: int = TYPES) -> None:
        self.commands: list[Command] = []
        self._group = group.encode()
        self._category = category.encode() or _CATEGORY.get(self._group, self._group)
        self._level = level

    def command(
        self,
        name: str,
        arity: int,
        since: str,
        flags: str,
        keys: str = "",
        syntax: str = "",
        *,
        categories: str = "",
        notes: str = "",
        tips: str = "",
        unlogged: bool = False,
        kind: Kind | None = None,
    ) -> Callable[[Handler], Handler]:
        """Make a handler a command, whose summary is the handler's documentation.

        `keys` is for `key_specs.parse_specs`. `categories` are those besides what group and flags say.
        """

        def add(handler: Handler) -> Handler:
            summary = " ".join((handler.__doc__ or "").split()).removesuffix(".")
            self.add(
                name,
                handler,
                arity,
                since,
                flags,
                keys,
                syntax,
                summary,
                categories=categories,
                notes=notes,
                tips=tips,
                unlogged=unlogged,
                kind=kind,
            )
            return handler

        return add

    def add(
        self,
        name: str,
        handler: Handler,
        arity: int,
        since: str,
        flags: str,
        keys: str,
        syntax: str,
        summary: str,
        *,
        categories: str = "",
        notes: str = "",
        tips: str = "",
        unlogged: bool = False,
        kind: Kind | None = None,
        subcommands: tuple[Subcommand, ...] = (),
    ) -> None:
        """Add a command whose handler serves several. `kind` is for one that neither reads nor writes
        keys."""
        words = flags.encode().split()
        writes = b"write" in words
        specs = parse_specs(keys.encode(), notes.encode())
        first, last, step = _legacy(specs)
        found = set(categories.encode().split()) | (set() if subcommands else {self._category})
        if kind is None:
            found.add(b"write" if writes else b"read")
        found.add(b"fast" if b"fast" in words else b"slow")
        found |= {b"blocking"} & set(words)
        self.commands.append(
            Command(
                name=name.encode(),
                arity=arity,
                flags=tuple(words),
                first_key=first,
                last_key=last,
                step=step,
                kind=kind or (Kind.WRITE if writes else Kind.READ),
                handler=handler,
                summary=summary.encode(),
                group=self._group,
                since=since.encode(),
                categories=tuple(sorted(found)),
                tips=tuple(tips.encode().split()),
                syntax=syntax.encode(),
                specs=specs,
                subcommands=subcommands,
                waits=b"blocking" in words,
                unlogged=unlogged,
                level=self._level,
            )
        )


def _legacy(specs: tuple[KeySpec, ...]) -> tuple[int, int, int]:
    """Return first key, last key and step for clients that know no key specifications."""
    ranges = [spec for spec in specs if spec.first and not spec.counted and not spec.keyword]
    if not ranges:
        return 0, 0, 0
    end = ranges[-1]
    return ranges[0].first, end.first + end.last if end.last >= 0 else end.last, end.step
