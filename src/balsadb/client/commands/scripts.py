"""Lua scripting and Pub/Sub publishing commands."""

from __future__ import annotations

from typing import Any, Generic

from balsadb.client.commands.conversions import Value, done
from balsadb.client.commands.methods import Method
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask


class Scripts(Generic[Text]):
    """Methods for running Lua scripts and publishing messages."""

    @Method
    def eval(self, script: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a Lua script with `numkeys` keys followed by its arguments. Its writes are all or nothing."""
        return ask(as_it_is, b"EVAL", script, numkeys, *keys_and_args)

    @Method
    def eval_ro(self, script: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Like `eval`, for a read-only script."""
        return ask(as_it_is, b"EVAL_RO", script, numkeys, *keys_and_args)

    @Method
    def evalsha(self, sha: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a script cached by `script_load` or `eval`, given its SHA-1."""
        return ask(as_it_is, b"EVALSHA", sha, numkeys, *keys_and_args)

    @Method
    def evalsha_ro(self, sha: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Like `evalsha`, for a read-only script."""
        return ask(as_it_is, b"EVALSHA_RO", sha, numkeys, *keys_and_args)

    @Method
    def script_load(self, script: Word) -> Operation[str]:
        """Load a script into the script cache of all nodes, and return its SHA-1."""
        return ask(bytes.decode, b"SCRIPT", b"LOAD", script)

    @Method
    def script_exists(self, *args: Word) -> Operation[list[bool]]:
        """Return for each SHA-1 whether its script is cached."""
        return ask(lambda reply: [bool(one) for one in reply], b"SCRIPT", b"EXISTS", *args)

    @Method
    def script_flush(self) -> Operation[bool]:
        """Remove all scripts from the script cache."""
        return ask(done, b"SCRIPT", b"FLUSH")

    @Method
    def publish(self, channel: Word, message: Value) -> Operation[int]:
        """Publish `message` on `channel`. Return the number of subscribers on the node that replies."""
        return ask(as_it_is, b"PUBLISH", channel, message)

    @Method
    def spublish(self, shard_channel: Word, message: Value) -> Operation[int]:
        """Like `publish`, for a shard channel."""
        return ask(as_it_is, b"SPUBLISH", shard_channel, message)
