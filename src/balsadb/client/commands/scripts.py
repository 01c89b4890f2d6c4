"""Scripts in Lua, and messages."""

from __future__ import annotations

from typing import Any, Generic

from balsadb.client.commands.conversions import Value, done
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method
from balsadb.client.operations import Operation, as_it_is, ask


class Scripts(Generic[Text]):
    """See the module's text."""

    @Method
    def eval(self, script: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a script with `numkeys` keys and other arguments; all that it changes happens, or nothing."""
        return ask(as_it_is, b"EVAL", script, numkeys, *keys_and_args)

    @Method
    def eval_ro(self, script: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a script that changes nothing."""
        return ask(as_it_is, b"EVAL_RO", script, numkeys, *keys_and_args)

    @Method
    def evalsha(self, sha: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a script that `script_load` or `eval` has made known, by its SHA-1."""
        return ask(as_it_is, b"EVALSHA", sha, numkeys, *keys_and_args)

    @Method
    def evalsha_ro(self, sha: Word, numkeys: int, *keys_and_args: Value) -> Operation[Any]:
        """Run a known script that changes nothing."""
        return ask(as_it_is, b"EVALSHA_RO", sha, numkeys, *keys_and_args)

    @Method
    def script_load(self, script: Word) -> Operation[str]:
        """Make a script known to all nodes; return its SHA-1."""
        return ask(bytes.decode, b"SCRIPT", b"LOAD", script)

    @Method
    def script_exists(self, *args: Word) -> Operation[list[bool]]:
        """Tell for each SHA-1 whether its script is known."""
        return ask(lambda reply: [bool(one) for one in reply], b"SCRIPT", b"EXISTS", *args)

    @Method
    def script_flush(self) -> Operation[bool]:
        """Forget all scripts."""
        return ask(done, b"SCRIPT", b"FLUSH")

    @Method
    def publish(self, channel: Word, message: Value) -> Operation[int]:
        """Send a message to all subscribers of a channel; return how many the server that answers has."""
        return ask(as_it_is, b"PUBLISH", channel, message)

    @Method
    def spublish(self, shard_channel: Word, message: Value) -> Operation[int]:
        """Send a message to all subscribers of a shard channel, as `publish`."""
        return ask(as_it_is, b"SPUBLISH", shard_channel, message)
