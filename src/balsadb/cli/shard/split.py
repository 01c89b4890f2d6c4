"""`balsadb shard split`. It only asks for a fence; the nodes decide, so it may die at any step."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.cli.shard.breakage import find_breakage
from balsadb.cli.shard.family import Found, ask_all, find_shards
from balsadb.cli.shard.listing import spell, spell_share
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact, reason
from balsadb.errors import AuthenticationError, BalsaError, ClientError, CommandError, UsageError
from balsadb.kv.protocol.shard_map import HOME, is_shard_name
from balsadb.shards.reports import ASK_FOR_REPORT, Report, read_report
from balsadb.util.address import parse_address
from balsadb.util.printable import say

ASK_SECONDS: Final = 1.0
FIRST_SECONDS: Final = 3.0
"""The timeout of the first request, which is not repeated."""
FENCE_SECONDS: Final = 6.0
CHECKPOINT_SECONDS: Final = 10.0
PAUSE_SECONDS: Final = 0.2
RETRY_SECONDS: Final = 3.0
"""After an aborted split, clients are served for this long before the next attempt."""
ATTEMPTS_MAX: Final = 5
SAY_SECONDS: Final = 2.0
HOME_IS_DOWN: Final = "the shard home does not serve, and must record every new shard; start its nodes"


class Split:
    """One run of the command. Each round asks the cluster again, and takes the step that is due."""

    def __init__(
        self, contact: Contact, name: str, databases: Sequence[int], nodes: int | None, timeout: float
    ) -> None:
        if not is_shard_name(name) or name == HOME:
            raise UsageError(
                f"a shard's name has up to 40 lower-case letters, digits and hyphens, and is not {HOME}"
            )
        self._contact = contact
        self.name = name
        self._databases = tuple(sorted(set(databases)))
        self._what = f"database{'s' * (len(self._databases) > 1)} {spell(self._databases)}"
        self._nodes = nodes
        self._timeout = timeout
        self._stage = ""
        self._progress: object = None
        self._progress_at = self._said_at = time.monotonic()
        self._said = ""
        self._fence = self._attempts = 0
        """The index of the fence that this run has seen last, and the number of those that were aborted."""

    def run(self, *, dry_run: bool, force: bool) -> None:
        """Split, or only say what would happen. Raises BalsaError unless the new shard serves in the end."""
        shards = find_shards(self._contact, FIRST_SECONDS)
        if dry_run:
            self.foretell(shards)
        else:
            self.complete(shards, force)

    def complete(self, shards: list[Found], force: bool) -> list[Found]:
        """Take all steps that are left, and return the shards afterwards."""
        return self._repeat(shards, lambda now: self._step(now, force))

    def await_nodes(self, shards: list[Found]) -> list[Found]:
        """Wait until all new nodes have joined some shard, and return the shards then."""

        def have_joined(now: list[Found]) -> bool:
            if absent := self.find_absent(now):
                self._note(absent, absent)
            return not absent

        return self._repeat(shards, have_joined)

    def _repeat(self, shards: list[Found], step: Callable[[list[Found]], bool]) -> list[Found]:
        self._progress_at = time.monotonic()
        while not step(shards):
            if time.monotonic() > self._progress_at + self._timeout:
                raise BalsaError(f"no progress for {self._timeout:g} s: {self._stage}; run the command again")
            time.sleep(PAUSE_SECONDS)
            known = ",".join(found.contact.servers or "" for found in shards if found.contact.servers)
            try:
                shards = find_shards(
                    Contact(known, self._contact.credentials) if known else self._contact, ASK_SECONDS
                )
            except AuthenticationError:
                raise
            except ClientError as error:
                self._note(str(error))
        return shards

    def foretell(self, shards: list[Found]) -> None:
        """Say what would happen."""
        if (child := self.find_child(shards)) is not None:
            say(f"the shard {self.name} has {self._what_it_has(child)} already")
            return
        parent = self._find_parent(shards)
        host = self._find_stray(shards, parent) or parent
        waiting = [] if host is None else self._newcomers(host)
        if parent is None or host is None or not waiting:
            raise BalsaError(self._why_no_nodes(shards, parent))
        what = self._what_moves(parent)
        say(f"{what} would move from {parent.shard.name} to {self.name}: {','.join(waiting)}")
        if host is not parent:
            say(f"not yet: the new nodes have joined {host.shard.name}, and would start again")
        elif stage := self._find_missing(parent) or self._find_lagging(parent)[0]:
            say(f"not yet: {stage}")
        self.foretell_obstacles(shards, parent)

    def foretell_obstacles(self, shards: list[Found], parent: Found) -> None:
        """Say whether home is down, and what the split would break."""
        if not _serves(shards[0]):
            say(f"not yet: {HOME_IS_DOWN}")
        broken = self._find_breakage(parent)
        for sentence in broken:
            say(f"breaks: {sentence}")
        say("the split needs --force" if broken else "no traffic or client is known that it would break")

    def _step(self, shards: list[Found], force: bool) -> bool:
        """Take the next step; tell whether the new shard serves."""
        if (child := self.find_child(shards)) is not None:
            return self._await_service(shards, child)
        parent = self._find_parent(shards)
        if parent is not None and self.refer(shards, parent):
            self._note(
                f"the new nodes have joined another shard, and now copy {parent.shard.name}", "referred"
            )
        elif parent is None or not self._newcomers(parent):
            self._note(self._why_no_nodes(shards, parent))
        elif (fence := parent.map.fence) is not None:
            self._fence = fence.index if fence.shard == self.name else self._fence
            self._note(
                f"database {spell(fence.databases)} is fenced; the new nodes sync their copies", fence.index
            )
        elif self._fence:
            self._await_abort(parent)
        elif not _serves(shards[0]):
            self._note(HOME_IS_DOWN)
        elif stage := self._find_missing(parent):
            self._note(stage, len(self._newcomers(parent)))
        elif (lagging := self._find_lagging(parent))[0]:
            self._note(*lagging)
        else:
            self._check_breakage(parent, force)
            self._await_checkpoints(parent)
            self._ask_for_fence(parent)
        return False

    def _note(self, stage: str, progress: object = None) -> None:
        """Show the stage. `progress` changes while that stage moves on."""
        now, self._stage = time.monotonic(), stage
        if progress is not None and progress != self._progress:
            self._progress, self._progress_at = progress, now
        is_same_kind = stage.split()[:3] == self._said.split()[:3]
        if stage != self._said and (not is_same_kind or now >= self._said_at + SAY_SECONDS):
            self._said, self._said_at = stage, now
            say(stage)

    # ------------------------------------------------- what a spread does differently

    def _what_moves(self, parent: Found) -> str:
        return self._what

    def _what_it_has(self, child: Found) -> str:
        return self._what

    def _has_made(self, child: Found) -> bool:
        return child.shard.databases == self._databases and not child.shard.first_slot

    def _fence_words(self) -> list[str]:
        return ["FENCE", self.name, *map(str, self._databases)]

    def _find_breakage(self, parent: Found) -> list[str]:
        return find_breakage(parent, self._databases, ASK_SECONDS)

    def _find_parent(self, shards: list[Found]) -> Found | None:
        owners = [found for found in shards if set(found.databases) & set(self._databases)]
        if any(number in found.slots for found in owners for number in self._databases):
            raise UsageError("a spread database can't be split off; see balsadb shard spread")
        if len(owners) > 1:
            raise UsageError(f"{self._what} are in different shards; a split takes them from one")
        if owners and owners[0].databases == self._databases:
            raise UsageError(f"the shard {owners[0].shard.name} has nothing but {self._what}")
        return owners[0] if owners else None

    # ------------------------------------------------------------ before the fence

    def host(self, shards: list[Found]) -> str:
        """Return the name of the shard that the new nodes have joined or were sent to; empty if none."""
        sent_to = {dict(found.map.referrals).get(self.name) for found in shards}
        hosts = [found for found in shards if self._newcomers(found)]
        hosts += [found for found in shards if found.shard.key in sent_to]
        return hosts[0].shard.name if hosts else ""

    def find_absent(self, shards: list[Found]) -> str:
        """Say which new nodes have not joined any shard. Those that were sent on may be on their way."""
        if self.find_child(shards) or any(self.name in dict(found.map.referrals) for found in shards):
            return ""
        parent = self._find_parent(shards)
        joined = sum(len(self._newcomers(found)) for found in shards)
        if parent is None or not joined:
            return self._why_no_nodes(shards, parent)
        missing = self._find_missing(parent, joined)
        return missing and f"for {self.name}, {missing}"

    def _why_no_nodes(self, shards: list[Found], parent: Found | None) -> str:
        if shards and not shards[0].reports:
            return HOME_IS_DOWN
        if parent is not None and not parent.reports:
            return "no server of the database's shard answers"
        server = "ADDRESS" if parent is None else _first(parent)
        flags = f"--join {server} --shard {self.name} --listen HOST:PORT --data-dir DIR"
        return (
            f"no node waits for the shard {self.name}; start them with: balsadb serve {flags}, "
            "or add the name to --shards"
        )

    def _find_stray(self, shards: list[Found], parent: Found | None) -> Found | None:
        """Return another shard than the parent that the new nodes have joined."""
        return next((found for found in shards if found is not parent and self._newcomers(found)), None)

    def refer(self, shards: list[Found], parent: Found) -> bool:
        """Send the new nodes to the parent, if any are elsewhere; tell whether that is in progress."""
        stray, key = self._find_stray(shards, parent), parent.shard.key
        if self.name in dict(parent.map.referrals):
            self._change(parent, "REFER", self.name, key)
        elif stray is not None and parent.reports and stray.map.find(key) is not None:
            self._change(stray, "REFER", self.name, key)
        is_referred = any((self.name, key) in found.map.referrals for found in shards)
        return stray is not None or (is_referred and not self._newcomers(parent))

    def _newcomers(self, parent: Found) -> list[str]:
        return [one.client_address for one in parent.map.newcomers if one.shard == self.name]

    def _find_missing(self, parent: Found, joined: int = 0) -> str:
        found = joined or len(self._newcomers(parent))
        wanted = self._nodes or len(parent.shard.servers)
        return f"only {found} of {wanted} new nodes have joined (see --nodes)" if found < wanted else ""

    def _find_lagging(self, parent: Found) -> tuple[str, object]:
        """Say which new node lacks what the parent had applied a moment ago, and how far all are."""
        target = max(report.applied_index for report in parent.reports.values())
        time.sleep(PAUSE_SECONDS)
        replies = ask_all(self._contact, self._newcomers(parent), ASK_FOR_REPORT, ASK_SECONDS)
        stages, progress = [], []
        for server, reply in replies.items():
            report = read_report(reply)
            if report is None and reason(reply) == "connection refused":  # it joins before it listens
                stages.append(f"waiting for the new node {server} to start")
            elif report is None:
                stages.append(f"the new node {server} does not answer: {reason(reply)}")
            elif report.applied_index < target:
                stages.append(f"the new node {server} {_describe_lag(report, target)}")
                progress.append((report.applied_index, report.received_bytes))
        return "; ".join(stages), progress or None

    def _check_breakage(self, parent: Found, force: bool) -> None:
        broken = self._find_breakage(parent)
        if broken and not force:
            lines = "".join(f"\n{sentence}" for sentence in broken)
            raise BalsaError(f"the split would break this; --force splits anyway:{lines}")
        for sentence in () if self._attempts else broken:
            say(f"forced: {sentence}")

    def _await_checkpoints(self, parent: Found) -> None:
        """Have the new nodes write what they have applied, so that little is left to do during the pause."""
        target = max(report.applied_index for report in parent.reports.values())
        servers, deadline = self._newcomers(parent), time.monotonic() + CHECKPOINT_SECONDS
        replies = ask_all(self._contact, servers, ["RAFT", "SNAPSHOT"], ASK_SECONDS)
        servers = [server for server, reply in replies.items() if not isinstance(reply, Exception)]
        while servers and time.monotonic() < deadline:
            time.sleep(PAUSE_SECONDS / 4)
            replies = ask_all(self._contact, servers, ["RAFT", "STATUS"], ASK_SECONDS)
            servers = [one for one in servers if pairs(replies[one]).get("snapshot_index", target) < target]

    def _ask_for_fence(self, parent: Found) -> None:
        if isinstance(index := self._change(parent, *self._fence_words()), int):
            self._fence = index
            self._note(f"database {spell(self._databases)} is fenced; the new nodes sync their copies", index)

    def _change(self, found: Found, *words: str) -> object:
        """Send RAFT SHARD to a shard. Return the reply, or None if the next round must try again."""
        server = min(found.reports, key=lambda one: one not in found.shard.servers)
        try:
            return self._contact.ask(parse_address(server), ["RAFT", "SHARD", *words], FENCE_SECONDS)
        except CommandError as error:
            if judge(str(error).encode()) not in (ErrorClass.NOT_APPLIED, ErrorClass.OPEN):
                raise
            self._note(f"{server} says {error}")
        except ClientError as error:
            self._note(str(error))
        return None

    # ------------------------------------------------------------- after the fence

    def _await_abort(self, parent: Found) -> None:
        if max(report.applied_index for report in parent.reports.values()) < self._fence:
            return
        self._fence, self._attempts = 0, self._attempts + 1
        why = "a new node was too slow, or users or functions have changed meanwhile"
        if self._attempts == ATTEMPTS_MAX:
            raise BalsaError(f"the split was aborted {ATTEMPTS_MAX} times: {why}. Nothing has moved")
        self._note(f"the split was aborted, and {parent.shard.name} serves again: {why}", self._attempts)
        time.sleep(RETRY_SECONDS)

    def find_child(self, shards: list[Found]) -> Found | None:
        """Return the new shard if it exists. Raises UsageError if another one has its name."""
        child = next((found for found in shards if found.shard.name == self.name), None)
        if child is not None and not self._has_made(child):
            raise UsageError(f"the shard {self.name} exists, and has the databases {spell_share(child)}")
        return child

    def _await_service(self, shards: list[Found], child: Found) -> bool:
        """Home must know every shard, because it is all that is left of one whose disks are lost."""
        home = shards[0]
        if not _serves(child):
            self._note(
                f"the split is decided; {self.name} serves once a majority of its nodes runs", "decided"
            )
        elif home.map.find(child.shard.key) is None:
            why = "has not recorded it yet" if _serves(home) else "is down, and must be started to record it"
            self._note(f"{self.name} serves, but the shard home {why}", "serves")
        else:
            say(f"the shard {self.name} serves {self._what_it_has(child)} at {','.join(child.shard.servers)}")
            return True
        return False


def _serves(found: Found) -> bool:
    replies = ask_all(found.contact, found.reports, ["RAFT", "STATUS"], ASK_SECONDS)
    return any(pairs(reply).get("ready") for reply in replies.values())


def _first(found: Found) -> str:
    return next(iter(found.shard.servers), "ADDRESS")


def _describe_lag(report: Report, target: int) -> str:
    if report.snapshot_bytes:
        return f"has {report.received_bytes >> 20:,} of {report.snapshot_bytes >> 20:,} MiB of a snapshot"
    return f"has applied {report.applied_index:,} of {target:,} log entries"
