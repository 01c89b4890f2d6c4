"""Generates random calls from the command table, so a new command is covered without being listed here.

A command's syntax gives the arguments, its key specifications say which of them are keys, and its group says
which keys are likely to hold the right type.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.table import COMMANDS, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.errors import SESSION_EXPIRED, WRONG_TYPE
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.protocol.wrappers import ONCE
from balsadb.sim.commands import scripts
from balsadb.sim.commands.encoded import corrupt, corrupt_payload
from balsadb.sim.commands.syntax import draw_words, is_placeholder
from balsadb.sim.commands.values import EDGES, Values


class Form(NamedTuple):
    """A command, or one of its subcommands."""

    command: Command
    names: tuple[bytes, ...]
    syntax: bytes


def _forms(command: Command) -> list[Form]:
    if not command.subcommands:
        return [Form(command, (command.name,), command.syntax)]
    return [
        Form(command, (command.name, one.name), one.syntax or b" argument" * (abs(one.arity) - 2))
        for one in command.subcommands
    ]


CALLABLE: Final = tuple(form for command in COMMANDS.values() if command.handler for form in _forms(command))
"""All commands and subcommands that the state machine executes."""
_TYPED: Final = tuple(
    sorted(
        {form.command.group for form in CALLABLE if b"denyoom" in form.command.flags}
        - {b"generic", b"scripting", b"search"}
    )
)
"""The command groups that belong to a data type, such as `list`. Each has its own keys."""
_SWEEPING: Final = 0.1
"""Sampling weight of a destructive command such as FLUSHALL. The default weight is 1."""
_ADDING: Final = 3.0
"""Sampling weight of a command that adds data or runs a script."""
_DECODING: Final = 8.0
"""Sampling weight of a command that reads or produces a DUMP payload."""
_DEALT: Final = 0.3
"""Share of calls taken in turn from a shuffled list of all commands, so that rare ones come up early."""
_MISFITS: Final = 0.08
"""Probability of picking a key that may hold the wrong type, and also of mutating a call's arguments."""


def is_repeatable(argv: Sequence[bytes]) -> bool:
    """Return whether all nodes give the same reply to this read. Scans and random picks may differ."""
    command = lookup(argv[0])
    if command is not None and command.group == b"scripting":
        return not any(b"RAND" in word.upper() for word in argv)  # the script may call such a command
    return command is None or not (command.unlogged or b"RAND" in command.name)


def _has_keys(command: Command) -> bool:
    return any(b"not_key" not in spec.access for spec in command.specs)


def _weight(form: Form) -> float:
    command = form.command
    if b"serialized" in form.syntax or form.names[-1] == b"DUMP":
        return _DECODING
    if b"denyoom" in command.flags or form.syntax.startswith((b"script", b"sha1", b"function")):
        return _ADDING
    return _SWEEPING if b"write" in command.flags and b"dangerous" in command.categories else 1.0


class CommandGenerator:
    """Generates random calls. Each instance favours a few data types, so that calls often share keys."""

    def __init__(self, rng: random.Random, databases: tuple[int, ...], *, confined: bool = False) -> None:
        """With `confined`, calls are small and fast, and touch only keys in `databases`."""
        self._rng = rng
        self._confined = confined
        self._widths = (1, 1, 1, 1, 2, 2, 3, 10, *((70,) if confined else (70, 300)))
        self.values = Values(rng, databases, 3_000 if confined else 300_000)
        favoured = rng.sample(_TYPED, rng.choice((1, 2, 3)))
        self._groups = [*_TYPED, *favoured * 8]
        self._forms = [form for form in CALLABLE if not confined or _has_keys(form.command)]
        self._weights = [_weight(form) * (8 if form.command.group in favoured else 1) for form in self._forms]
        self._deck: list[Form] = []
        self._recent = self._key(favoured[0])
        """The most recently chosen key."""
        self._sessions: list[bytes] = []
        self._sequence = 0
        self._libraries: list[bytes] = []
        """The payloads that FUNCTION DUMP has returned, for use in FUNCTION RESTORE."""
        self._digest_index = b"0"
        self._remedies: list[list[bytes]] = []

    @property
    def keys(self) -> list[bytes]:
        """All keys that well-formed calls use."""
        return [b"%b%d" % (group, number) for group in _TYPED for number in (1, 2)]

    def _key(self, group: bytes) -> bytes:
        rng = self._rng
        if group not in _TYPED or rng.random() < _MISFITS:
            group = rng.choice(self._groups)
        return group + rng.choice((b"1", b"1", b"2"))

    # --------------------------------------------------------------------- calls

    def call(self) -> list[bytes]:
        """Return a randomly chosen command with random arguments."""
        rng = self._rng
        if rng.random() < _DEALT:
            self._deck = self._deck or rng.sample(self._forms, len(self._forms))
            form = self._deck.pop()
        else:
            [form] = rng.choices(self._forms, self._weights)
        if form.command.name == ONCE:
            return self.once(self.call())
        if form.command.group == b"scripting" and not form.command.subcommands:
            reads = [one for one in self._forms if b"readonly" in one.command.flags]
            only_reads = form.command.kind is Kind.READ and rng.random() < 0.8
            return self.in_script(
                self.call_of(rng.choice(reads)) if only_reads else self.call(), form.command.name
            )
        if form.command.group == b"hyperloglog" and rng.random() < 0.3:
            return [b"SET", self._key(form.command.group), self.values.hyperloglog()]
        argv = self.call_of(form)
        return argv if self._confined or rng.random() >= _MISFITS else self._disordered(argv)

    def remedies(self) -> list[list[bytes]]:
        """Return and clear the queued calls that fix earlier errors, such as XGROUP CREATE after NOGROUP."""
        remedies, self._remedies = self._remedies, []
        return remedies

    def call_of(self, form: Form, width: int = 0) -> list[bytes]:
        """Return a call that follows a command's syntax.

        Repeatable arguments occur `width` times, or a random number of times if `width` is 0.
        """
        rng, command = self._rng, form.command
        width = width or rng.choice(self._widths if b"denyoom" in command.flags else self._widths[:-2])
        words = draw_words(form.syntax, rng, width)
        keywords = b" ".join([*form.names, *{word.encode(): 0 for word in words if not is_placeholder(word)}])
        argv = list(form.names)
        for at, word in enumerate(words):
            if not is_placeholder(word):
                argv.append(word.encode())
            elif word in ("numkeys", "numfields", "numids"):
                counted = takewhile((word[3:-1], "value").__contains__, words[at + 1 :])
                argv.append(b"%d" % list(counted).count(word[3:-1]))
            else:
                argv.append(
                    self._known(word, command) or self.values.draw(word, command.group, keywords, width)
                )
        for place in key_places(command.specs, argv):
            argv[place] = self._recent = self._key(command.group)
        return argv

    def _known(self, name: str, command: Command) -> bytes | None:
        """Return a value for a syntax placeholder that refers to a script, library, digest or session."""
        rng = self._rng
        match name:
            case "script" | "function-code":
                text = rng.choice(scripts.AROUND if name == "script" else scripts.LIBRARIES)
                return corrupt(text, rng) if rng.random() < 0.2 else text
            case "sha1":
                return hashlib.sha1(rng.choice(scripts.AROUND)).hexdigest().encode()
            case "function" | "library-name":
                return rng.choice(scripts.FUNCTIONS)
            case "serialized-libraries" if self._libraries:
                payload = rng.choice(self._libraries)
                return corrupt_payload(payload, rng) if rng.random() < 0.5 else payload
            case "index" if command.group == b"raft":
                return self._digest_index
            case "id" if command.group == b"sessions" and self._sessions:
                return self._sessions[-1]
        return None

    def _disordered(self, argv: list[bytes]) -> list[bytes]:
        """Mutate a call: truncate it, or drop, append, replace or lower-case one argument."""
        rng = self._rng
        at = rng.randrange(len(argv))
        word = rng.choice((rng.choice(EDGES), rng.choice(argv), argv[at].lower()))
        changed = rng.choice(
            (argv[:at], argv[:at] + argv[at + 1 :], [*argv[:at], word, *argv[at + 1 :]], [*argv, word])
        )
        return changed or argv

    def wide(self, group: bytes, keys: Sequence[bytes]) -> list[bytes]:
        """Return a multi-key command on all of `keys`, whose data type is `group`, such as `string`."""
        many = [form for form in self._forms if b"key ...]" in form.syntax]
        groups = (group, b"generic", *((b"bitmap",) if group == b"string" else ()))
        form = self._rng.choice([form for form in many if form.command.group in groups])
        argv = self.call_of(form, len(keys))
        for place, key in zip(key_places(form.command.specs, argv)[::-1], keys, strict=False):
            argv[place] = key
        return argv

    def blocking(self) -> list[bytes]:
        """Return a blocking command, on the most recently chosen key if its type allows."""
        rng, key = self._rng, self._recent
        forms = [form for form in self._forms if form.command.waits]
        fitting = [form for form in forms if key.startswith(form.command.group)]
        form = rng.choice(fitting or forms)
        argv = self.call_of(form._replace(syntax=form.syntax.replace(b"[BLOCK milliseconds]", b"BLOCK ms")))
        for place in key_places(form.command.specs, argv)[:1]:
            argv[place] = key if fitting else argv[place]
        return argv

    def stream_tail(self) -> list[bytes] | None:
        """Return a read that is certain to block, if the most recently chosen key is meant for a stream."""
        key = self._recent
        return [b"XREAD", b"BLOCK", b"100", b"STREAMS", key, b"$"] if key.startswith(b"stream") else None

    # ------------------------------------------------------------ wrapped calls

    def in_script(self, argv: list[bytes], name: bytes = b"EVAL") -> list[bytes]:
        """Wrap a call in a script, run by the scripting command `name`."""
        rng, inner = self._rng, COMMANDS.get(argv[0])
        keys = (
            [argv[place] for place in key_places(inner.specs, argv)] if inner and rng.random() < 0.8 else []
        )
        what = COMMANDS[name].syntax.split()[0].decode()
        script = self._known(what, COMMANDS[name]) or b""
        if what == "script" and inner and len(argv) < 8 and rng.random() < 0.3:
            script = scripts.spelled_out(argv[0], len(argv) - 1)
        return [name, script, b"%d" % len(keys), *keys, *argv]

    def stress(self) -> list[bytes]:
        """Return a call of a script that stresses the Lua runtime."""
        rng = self._rng
        return [b"EVAL", scripts.draw_stress(rng), b"0", rng.choice(EDGES), self.values.element()]

    def once(self, argv: list[bytes]) -> list[bytes]:
        """Wrap a call in ONCE, or return SESSION OPEN if there is no session yet."""
        if not self._sessions:
            return [b"SESSION", b"OPEN", b"a", b"3600000"]
        return [ONCE, *self._numbers(), *argv]

    def _numbers(self) -> list[bytes]:
        """Return the session id, sequence number and acknowledgement for ONCE. Some sequence
        numbers repeat.
        """
        self._sequence += self._rng.random() < 0.9
        return [self._sessions[-1], b"%d" % self._sequence, b"%d" % max(1, self._sequence - 8)]

    def transaction(self) -> list[list[bytes]]:
        """Return a transaction as it is logged: a header, then the commands. Some use WATCH or a session."""
        rng = self._rng
        calls = [self.call() for _ in range(rng.choice((1, 1, 2, 5)))]
        calls = [self.in_script(argv) if rng.random() < 0.15 else argv for argv in calls]
        watched = [self._key(b""), b"7:0"] if rng.random() < 0.05 else []
        header = [ONCE_EXEC, *self._numbers()] if self._sessions and rng.random() < 0.25 else [EXEC]
        return [[*header, b"%d" % len(calls), *watched], *calls]

    # ------------------------------------------------------------------- replies

    def learn(self, argv: Sequence[bytes], reply: Reply) -> None:
        """Remember values from a reply that later calls can use: DUMP payloads, stream ids, session ids."""
        match argv[:2], reply:
            case _, ErrorReply():
                self._remedy(argv, reply)
            case [b"DUMP", _], bytes():
                self.values.keep_payload(reply)
            case [b"XADD", _], bytes():
                self.values.stream_ids.append(reply)
            case [b"XACKDEL", key], [-1, *_]:  # only a pending entry is deleted, so make one
                self._remedies.append([b"XADD", key, b"*", b"field", b"value"])
                self._remedies.append([b"XREADGROUP", b"GROUP", b"g", b"a", b"STREAMS", key, b">"])
            case [b"FUNCTION", b"DUMP"], bytes():
                self._libraries.append(reply)
            case [b"SESSION", b"OPEN"], bytes():
                self._sessions.append(reply)
            case [b"RAFT.DIGEST"], [int(index), _]:
                self._digest_index = b"%d" % index

    def _remedy(self, argv: Sequence[bytes], refusal: ErrorReply) -> None:
        """Queue a call that removes the cause of an error reply, so that later calls can succeed."""
        command, text = COMMANDS.get(argv[0]), refusal.text
        keys = [argv[place] for place in key_places(command.specs, argv)] if command else []
        if refusal == SESSION_EXPIRED:
            self._sessions.clear()
        elif command is None or self._rng.random() < 0.3:
            return
        elif refusal == WRONG_TYPE and keys and keys[0].startswith(command.group):
            self._remedies.append([b"DEL", keys[0]])
        elif command.group == b"stream" and keys and (refusal != WRONG_TYPE and b"key" in text):
            self._remedies.append([b"XGROUP", b"CREATE", keys[0], b"g", b"0", b"MKSTREAM"])
        elif self._confined:
            return
        elif text.endswith(b"no such index"):
            self._remedies.append(b"FT.CREATE first SCHEMA m0 TAG INDEXMISSING m1 NUMERIC m2 GEO".split())
        elif b"no digest" in text:
            self._remedies.append([b"RAFT.DIGEST"])
        elif text.startswith(b"NOSCRIPT"):
            self._remedies += [[b"SCRIPT", b"LOAD", script] for script in scripts.AROUND]
        elif text.endswith((b"Function not found", b"Library not found")):
            self._remedies += [[b"FUNCTION", b"LOAD", b"REPLACE", code] for code in scripts.LIBRARIES]
