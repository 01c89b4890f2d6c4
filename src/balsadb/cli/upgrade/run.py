"""Asks all nodes for their feature levels, and has the leader of each shard raise its own."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Final

from balsadb.cli.output import print_json, say_columns
from balsadb.cli.survey import answers_of, survey_shards
from balsadb.cli.upgrade.state import Member, Upgrade, list_members
from balsadb.client.tools.contact import Contact
from balsadb.errors import CommandError, NoServer, NotApplied, OutcomeUnknown, UsageError
from balsadb.kv.protocol.shard_map import HOME
from balsadb.util.address import parse_address
from balsadb.util.printable import say

ASK_SECONDS: Final = 5.0
PAUSE_SECONDS: Final = 0.2


def _look(contact: Contact, seconds: float) -> Upgrade:
    return Upgrade(list_members(survey_shards(contact, seconds, answers_of(contact, seconds))))


def show(contact: Contact, seconds: float, as_json: bool) -> None:
    """Print the nodes and the state of the upgrade. Raises NoServer if a whole shard is silent."""
    upgrade = _look(contact, seconds)
    members = upgrade.members
    if as_json:
        state = {"level": upgrade.level, "finished": upgrade.is_finished, "can_go_back": upgrade.can_go_back}
        print_json(state | {"servers": [asdict(one) for one in members]})
    else:
        rows = [("shard", "node", "clients at", "version", "level"), *map(_cells, members)]
        say_columns(row if any(one.shard for one in members) else row[1:] for row in rows)
        say(upgrade.describe())
    if upgrade.silent_shards:
        raise NoServer(f"no server of the shard {', '.join(upgrade.silent_shards)} answers")


def _cells(one: Member) -> tuple[str, ...]:
    level = "?" if one.level is None else str(one.level)
    return one.shard, str(one.id or "?"), one.address, one.version or one.error, level


def finish_upgrade(contact: Contact, seconds: float, without: Sequence[str] = ()) -> None:
    """Raise the level everywhere, and return once every node has applied that. Raises ClientError.

    `without` names lost shards. They can't be abandoned until home has the new level.
    """
    end = time.monotonic() + seconds
    patience = min(seconds, ASK_SECONDS)
    upgrade = _look(contact, patience)
    lost = [name for name in upgrade.silent_shards if name != HOME]
    if wrong := [name for name in without if name not in lost]:
        raise UsageError(f"--without {wrong[0]}: name a shard other than home of which no node answers")
    upgrade = upgrade.without(without)
    if (obstacles := upgrade.obstacles()) and not upgrade.is_finished:
        remedy = "Upgrade and start all nodes, or remove those that are gone"
        if flags := [f"--without {name}" for name in lost if name not in without]:
            remedy += f". If a whole shard is lost for good, add {' '.join(flags)}"
        raise NotApplied(f"{'; '.join(obstacles)}. {remedy}; nothing was done")
    problem = "no time was left"
    while not upgrade.is_finished:
        if time.monotonic() >= end:
            raise OutcomeUnknown(f"{problem}; don't go back, and repeat balsadb upgrade finish")
        problem = _ask_leaders(contact, upgrade, patience)
        time.sleep(PAUSE_SECONDS)
        with suppress(NoServer):
            upgrade = _look(contact, patience).without(without)
    say(upgrade.describe())
    for name in without:
        say(
            f"the shard {name} was left out: give it up with balsadb shard abandon {name}, or start it with "
            "the new release and repeat balsadb upgrade finish"
        )
    for obstacle in upgrade.obstacles():
        say(f"{obstacle}; it needs the new release to return")


def _ask_leaders(contact: Contact, upgrade: Upgrade, seconds: float) -> str:
    """Ask each leader that is behind to raise the level. Return what may keep the upgrade from finishing."""
    problems = upgrade.obstacles()
    if problems and upgrade.can_go_back is not False:
        return "; ".join(problems)
    for one in upgrade.members:
        try:
            if one.is_leader and one.level != upgrade.target:
                contact.ask(parse_address(one.address), ["RAFT", "FINISH"], seconds)
        except (NotApplied, OutcomeUnknown, CommandError) as error:
            if str(error).startswith("NOPERM"):
                raise
            problems.append(f"{one}: {error}")
    return "; ".join(problems) or "not all nodes have reached the level"
