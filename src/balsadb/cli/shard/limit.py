"""`balsadb shard limit`: sets and shows a database's memory limit and policy over all its shards.

After a spread, a shard keeps a higher limit until it has deleted the keys that have moved. The command allows
for that, and shows the limit that applies afterwards.

A plain Redis client, or `balsadb shell --shard NAME`, can still set the share of one shard. This command and
`balsadb doctor` report shares that are not in proportion to the slots.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, Final

from balsadb.cli.output import print_json, say_columns
from balsadb.cli.shard.listing import spell_slots
from balsadb.cli.shard.shares import Part, Share, find_parts
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.client.tools.contact import Contact
from balsadb.errors import BalsaError, ClientError, CommandError, UsageError
from balsadb.kv.protocol.setting_types import BadSettingError
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS, LIMIT, POLICY, of_database, share_of
from balsadb.util.printable import say

ASK_SECONDS: Final = 3.0
PAUSE_SECONDS: Final = 0.2
ROUNDING_BYTES: Final = 1024
"""A share may differ from its exact value by this much."""


class Limit:
    """One run of the command."""

    def __init__(
        self, contact: Contact, database: int, maxmemory: str | None, policy: str | None, timeout: float
    ) -> None:
        self._contact = contact
        self._database = database
        self._total = _parse("--maxmemory", LIMIT, maxmemory)
        self._policy = _parse("--policy", POLICY, policy)
        self._timeout = timeout

    def run(self, as_json: bool) -> None:
        """Set what was given, and print the result. Raises BalsaError unless every shard takes part."""
        parts = self._look()
        if self._total is not None or self._policy is not None:
            parts = self._change(parts)
        if as_json:
            print_json(_describe(self._database, parts))
        else:
            say_columns([("shard", "slots", "used", "limit", "policy"), *map(_cells, parts)])
            for sentence in _summarize(self._database, parts):
                say(sentence)
        if problems := _problems(parts):
            raise BalsaError(f"{problems}, so the total is not known")

    def _look(self) -> list[Part]:
        """Read the shares. Wait for a shard that elects a leader or is being split."""
        end = time.monotonic() + self._timeout
        while True:
            parts = find_parts(self._contact, self._database, ASK_SECONDS)
            if not _problems(parts) or time.monotonic() >= end:
                return parts
            time.sleep(PAUSE_SECONDS)

    def _change(self, parts: list[Part]) -> list[Part]:
        """Write the shares until all read back right, since a sweep or a spread may end in between."""
        if problem := _problems(parts):
            raise BalsaError(f"{problem}; nothing was changed")
        end = time.monotonic() + self._timeout
        written: list[str] = []
        while due := [part for part in parts if part.name not in written or not self._is_set(part.share)]:
            if problem and time.monotonic() >= end:
                names = ", ".join(part.name for part in due)
                raise BalsaError(f"{problem}; the change may be missing in {names}, so run the command again")
            problem = "the settings keep changing"
            try:
                for part in due:
                    if part.share is not None:
                        self._write(part.share)
                        written.append(part.name)
            except ClientError as error:
                if not written and _is_final(error):
                    raise
                problem = str(error)
                time.sleep(PAUSE_SECONDS)
            try:
                parts = self._look()
            except ClientError as error:
                raise BalsaError(f"{error}; the change may be incomplete, so run the command again") from None
            problem = _problems(parts) or problem
        return parts

    def _wanted(self, share: Share) -> dict[bytes, bytes]:
        values = {}
        if self._total is not None:
            values[of_database(LIMIT, self._database)] = b"%d" % share_of(
                int(self._total), share.stored_slots
            )
        if self._policy is not None:
            values[of_database(POLICY, self._database)] = self._policy
        return values

    def _is_set(self, share: Share | None) -> bool:
        return share is not None and self._wanted(share).items() <= share.settings.shown.items()

    def _write(self, share: Share) -> None:
        words = [word for pair in self._wanted(share).items() for word in pair]
        self._contact.ask(share.server, ["CONFIG", "SET", *words], ASK_SECONDS)


def describe_uneven_limit(contact: Contact, database: int, seconds: float) -> str:
    """Say if a CONFIG SET has changed a database's own limit in only some shards; empty if not known."""
    try:
        parts = find_parts(contact, database, seconds)
    except ClientError:
        return ""
    shares = {part.name: part.share for part in parts if part.share is not None}
    if not (_is_uneven(parts) and any(share.is_own for share in shares.values())):
        return ""
    limits = ", ".join(f"{name} {_limit(share.limit)}" for name, share in shares.items())
    return f"the memory limits of database {database} are not in proportion to the slots: {limits}"


def _is_uneven(parts: list[Part]) -> bool:
    total = _total(parts)
    return total is not None and any(
        abs(part.share.limit - share_of(total, len(part.slots))) > ROUNDING_BYTES
        for part in parts
        if part.share is not None
    )


def _parse(flag: str, name: bytes, text: str | None) -> bytes | None:
    try:
        return (
            None
            if text is None
            else DATABASE_SETTINGS[of_database(name, 0)].parse(text.encode(errors="replace"))
        )
    except BadSettingError as error:
        raise UsageError(f"{flag}: {error.args[0].decode()}") from None


def _is_final(error: ClientError) -> bool:
    is_temporary = judge(str(error).encode()) in (ErrorClass.NOT_APPLIED, ErrorClass.OPEN)
    return isinstance(error, CommandError) and not is_temporary


def _problems(parts: list[Part]) -> str:
    return "; ".join(part.problem for part in parts if part.problem)


def _total(parts: list[Part]) -> int | None:
    """Return the sum of the limits; 0 if a shard has none, and None if one is not known."""
    limits = [part.share.limit for part in parts if part.share is not None]
    return None if len(limits) < len(parts) else sum(limits) * all(limits)


def _policy(parts: list[Part]) -> str | None:
    policies = {None if part.share is None else part.share.policy for part in parts}
    return policies.pop() if len(policies) == 1 else None


def _describe(database: int, parts: list[Part]) -> dict[str, Any]:
    shards = [
        {
            "name": part.name,
            "slots": [part.slots[0], part.slots[-1]],
            "used": part.share and part.share.used,
            "maxmemory": part.share and part.share.limit,
            "shared": part.share and not part.share.is_own,
            "policy": part.share and part.share.policy,
        }
        for part in parts
    ]
    return {"database": database, "maxmemory": _total(parts), "policy": _policy(parts), "shards": shards}


def _cells(part: Part) -> tuple[str, ...]:
    share = part.share
    if share is None:
        return part.name, spell_slots(part.slots), "?", "?", "?"
    used = "-" if share.used is None else _size(share.used)
    return (
        part.name,
        spell_slots(part.slots),
        used,
        _limit(share.limit),
        share.policy,
    )


def _summarize(database: int, parts: list[Part]) -> Iterator[str]:
    total = _total(parts)
    if total is None:
        return
    policy = _policy(parts)
    limit = f"a limit of {_size(total)}" if total else "no limit"
    yield f"database {database} has {limit}, and {f'the policy {policy}' if policy else 'several policies'}"
    shares = [(part, part.share) for part in parts if part.share is not None]
    if names := [part.name for part, share in shares if share.limit and not share.is_own]:
        yield f"in {', '.join(names)} the limit is maxmemory, which any other databases there share"
    if names := [part.name for part, share in shares if share.stored_slots > len(part.slots)]:
        yield f"moved keys are still being deleted in {', '.join(names)}; the limit is higher meanwhile"
    if _is_uneven(parts):
        yield "the limits are not in proportion to the slots; --maxmemory sets them all"


def _limit(count: int) -> str:
    return _size(count) if count else "none"


def _size(count: int) -> str:
    """Return a size in the units of CONFIG SET."""
    for shift, unit in (30, "gb"), (20, "mb"), (10, "kb"):
        if count >> shift:
            return f"{round(count / 2**shift, 2):g}{unit}"
    return str(count)
