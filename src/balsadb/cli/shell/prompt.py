"""The main loop of `balsadb shell`: reads commands, runs them, and prints the replies."""

from __future__ import annotations

import os
import sys
import time
from codecs import BOM_UTF8
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Final

from balsadb.cli.output import say_value
from balsadb.cli.quoting import quoted
from balsadb.cli.shell.answers import plain, shown
from balsadb.cli.shell.conversation import LISTENING, Conversation
from balsadb.cli.shell.guidance import candidates, describe, overview
from balsadb.client.config.resolution import find_target
from balsadb.client.tools.contact import Contact
from balsadb.errors import BalsaError, NotApplied
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.resp.inline import split_arguments
from balsadb.util.address import format_addresses
from balsadb.util.printable import say
from balsadb.version import __version__

if TYPE_CHECKING:
    from prompt_toolkit import PromptSession
    from prompt_toolkit.history import History

HISTORY: Final = "BALSADB_HISTORY"
"""Environment variable that names the history file; an empty value keeps the history in memory only."""
SECRETS: Final = frozenset(("AUTH", "HELLO", "ACL", "MIGRATE"))
"""Commands that are left out of the history, because they may contain a password."""
UNBALANCED: Final = "a quote is not closed, or something follows a closing quote"
AT_HOME: Final = (
    "note: commands for keys of database 0 go to the shard home; choose another database with --db"
)
KEYS_SHOWN: Final = 50
"""Maximum number of keys that completion offers."""
COMPLETION_SECONDS: Final = 2.0
"""How long completion looks for keys."""
REFRESH_SECONDS: Final = 1.0
"""Interval at which the toolbar rereads the values of the keys under WATCH."""


def shell(
    contact: Contact, seconds: float, database: int | None, command: list[str], shard: str | None = None
) -> bool:
    """Run `command`, or else the commands from standard input or the prompt.

    Returns False if a command failed, except at the interactive prompt.
    """
    number = (find_target(contact.servers).database or None) if database is None else database
    with closing(Conversation(contact, seconds, number, shard)) as conversation:
        if command:
            answers = [_run_plainly(conversation, [os.fsencode(word) for word in command])]
        elif sys.stdin.isatty():
            _Prompt(conversation).run()
            return True
        else:
            first = sys.stdin.buffer.readline().removeprefix(BOM_UTF8)
            answers = [_run_line(conversation, line) for line in chain([first], sys.stdin.buffer)]
        if database is None and not conversation.database and conversation.has_left:
            say(AT_HOME, error=True)
        return all(answers)


def _run_line(conversation: Conversation, line: bytes) -> bool:
    argv = split_arguments(line.rstrip(b"\r\n"))
    if argv is None:
        say_value(f"ERR {UNBALANCED}".encode())
        return False
    return not argv or _run_plainly(conversation, argv)


def _run_plainly(conversation: Conversation, argv: list[bytes]) -> bool:
    """Run a command, print its replies (raw, unless to a terminal), and return whether it succeeded."""
    try:
        for reply in _answers(conversation, argv):
            say_value(shown(argv, reply).encode() if sys.stdout.isatty() else plain(reply))
            if isinstance(reply, ErrorReply):
                return False
    except NotApplied:
        raise  # no server answers, so stop instead of letting every further command time out
    except BalsaError as error:
        say_value(str(error).encode())
        return False
    return True


def _answers(conversation: Conversation, argv: list[bytes]) -> Iterable[Reply]:
    listens = argv[0].upper() in LISTENING
    return conversation.listen(argv) if listens else [conversation.run(argv)]


class _Prompt:
    """The prompt at a terminal."""

    def __init__(self, conversation: Conversation) -> None:
        self._conversation = conversation
        self._values: dict[bytes, str] = {}
        """The keys under WATCH, each with a short description of its value."""

    def run(self) -> None:
        """Read and run commands until `exit`, `quit` or Ctrl-D."""
        members = self._conversation.members()
        say(f"BalsaDB {__version__} at {format_addresses(members)}. Tab completes, help explains.")
        if not self._conversation.database and self._conversation.has_left:
            say(AT_HOME)
        Thread(target=self._follow, name="watched values", daemon=True).start()
        session = self._make_session()
        while True:
            try:
                line = session.prompt(self._label())
            except KeyboardInterrupt:
                continue
            except EOFError:
                return
            if line.split() == ["exit"] or line.split() == ["quit"]:
                return
            with suppress(KeyboardInterrupt):
                self._run(line)

    def _run(self, line: str) -> None:
        argv = split_arguments(line.encode(errors="surrogateescape"))
        if argv is None:
            say(f"(error) {UNBALANCED}")
        elif argv and argv[0].lower() == b"help":
            say(overview(line.split(maxsplit=1)[1] if len(argv) > 1 else ""))
        elif argv == [b"clear"]:
            from prompt_toolkit.shortcuts import clear

            clear()
        elif argv:
            self._answer(argv)

    def _answer(self, argv: list[bytes]) -> None:
        began = time.monotonic()
        try:
            for reply in _answers(self._conversation, argv):
                print(shown(argv, reply), flush=True)
        except BalsaError as error:
            say(f"(error) {error}")
        except KeyboardInterrupt:
            say("interrupted" if argv[0].upper() in LISTENING else "interrupted; what was sent may still run")
        took = time.monotonic() - began
        if took > REFRESH_SECONDS and argv[0].upper() not in LISTENING:
            say(f"({took:.2f} s)")

    def _label(self) -> str:
        conversation = self._conversation
        database = f"[{conversation.database}]" if conversation.database else ""
        queued = "" if conversation.queued is None else f"({len(conversation.queued)} queued)"
        return f"balsadb{database}{queued}> "

    # ------------------------------------------------------------------- the terminal

    def _make_session(self) -> PromptSession[str]:
        from prompt_toolkit import PromptSession
        from prompt_toolkit.auto_suggest import AutoSuggestFromHistory
        from prompt_toolkit.completion import Completer, Completion
        from prompt_toolkit.document import Document

        prompt = self

        class Guide(Completer):
            def get_completions(self, document: Document, complete_event: object) -> Iterator[Completion]:
                found = candidates(document.text_before_cursor, prompt._find_keys)
                for text, typed, remark in found:
                    yield Completion(text, -typed, display_meta=remark)

        session: PromptSession[str] = PromptSession(
            history=_history(),
            completer=Guide(),
            complete_in_thread=True,
            auto_suggest=AutoSuggestFromHistory(),
            bottom_toolbar=lambda: self._toolbar(session.default_buffer.text),
            refresh_interval=REFRESH_SECONDS / 2,
        )
        return session

    def _toolbar(self, text: str) -> str:
        values = "   ".join(f"{quoted(key)} = {value}" for key, value in self._values.items())
        return "\n".join(filter(None, (values, describe(text)))) or "help, Tab, Ctrl-D"

    def _find_keys(self, begun: bytes) -> list[bytes]:
        """Return some of the keys with this prefix."""
        pattern = b"".join(b"\\%c" % byte if byte in b"*?[]\\" else b"%c" % byte for byte in begun) + b"*"
        found: set[bytes] = set()
        cursor, end = b"0", time.monotonic() + COMPLETION_SECONDS
        with suppress(BalsaError):
            while len(found) < KEYS_SHOWN and time.monotonic() < end:
                match self._conversation.look([b"SCAN", cursor, b"MATCH", pattern, b"COUNT", b"1000"]):
                    case [bytes(cursor), [*keys]]:
                        found.update(key for key in keys if isinstance(key, bytes))
                    case _:
                        break
                if cursor == b"0":
                    break
        return sorted(found)[:KEYS_SHOWN]

    def _follow(self) -> None:
        """Poll the watched keys, so that the toolbar shows their current values."""
        while True:
            values = {}
            for key in list(self._conversation.watched):
                with suppress(BalsaError):
                    values[key] = self._describe(key)
            self._values = values
            time.sleep(REFRESH_SECONDS)

    def _describe(self, key: bytes) -> str:
        """Return a short description of what a key holds."""
        look = self._conversation.look
        kind = plain(look([b"TYPE", key])).decode()
        if kind == "string":
            return shown([b"GET"], look([b"GETRANGE", key, b"0", b"40"]))
        if kind == "ReJSON-RL":
            return f"JSON {plain(look([b'JSON.TYPE', key])).decode()}"
        count = {"list": b"LLEN", "set": b"SCARD", "hash": b"HLEN", "zset": b"ZCARD", "stream": b"XLEN"}
        return f"{kind} of {plain(look([count[kind], key])).decode()}" if kind in count else f"({kind})"


def _history() -> History:
    """Return the history: in a file that only its owner can read, or in memory if that fails."""
    from prompt_toolkit.history import FileHistory, InMemoryHistory

    path = os.environ.get(HISTORY, str(Path.home() / ".balsadb_history"))
    try:
        os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
    except OSError:
        return InMemoryHistory()

    class Kept(FileHistory):
        def store_string(self, string: str) -> None:
            if string.strip() and string.split(maxsplit=1)[0].upper() not in SECRETS:
                super().store_string(string)

    return Kept(path)
