"""Runs MULTI, the commands after it, and EXEC."""

from __future__ import annotations

from functools import partial
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import (
    Pending,
    has_failed,
    last_reply,
)
from balsadb.client.failover.routes import (
    OF_NODES,
    OTHER,
    READ,
    name_of,
    route_of,
)
from balsadb.client.failover.state_commands import StateCommands
from balsadb.client.failover.transaction import EXEC, OK, TOO_LARGE, Transaction, is_discard
from balsadb.client.protocol.administration import ShardPin
from balsadb.client.protocol.encoding import Kind, unchecked
from balsadb.client.protocol.error_classes import is_aborted_exec, is_of_replaced_history
from balsadb.protocol.command_slots import NO_REVISION

_OF_CLERK: Final = [b"WATCH"], [b"DISCARD"]


class TransactionCommands:
    """Decides when a client's `Transaction` is sent, and follows its effect on the connection."""

    def __init__(self, pipeline: Pipeline, state_commands: StateCommands) -> None:
        self.open: Transaction | None = None
        self._pipeline = pipeline
        self._policy = pipeline.policy
        self._replies = pipeline.replies
        self._state = pipeline.state
        self._state_commands = state_commands
        self._may_begin = False
        """True once a node has accepted a MULTI of the current user."""

    def begin(self) -> None:
        """Take a MULTI."""
        self.open = Transaction(self._replies.next_shows(), self._pipeline.take_caching())

    def of_data(self, commands: list[list[bytes]]) -> Transaction | None:
        """Return MULTI, data commands and EXEC as a transaction, unless it must run alone."""
        if commands[0] != [b"MULTI"] or commands[-1] != EXEC or self._state.watched or not self._may_begin:
            return None
        transaction = Transaction(True, b"")
        for argv in commands[1:-1]:
            route = route_of(argv)
            if route > READ:
                return None
            transaction.add(argv, route, True)
        return None if transaction.administrative else transaction

    def refuse(self, error: bytes) -> None:
        """End any open transaction with an error. No command may be in flight."""
        if self.open is not None:
            self._replies.ready += self.open.take_errors(error)
            self.open = None

    def forget_user(self) -> None:
        """Note that the next MULTI may be that of another user."""
        self._may_begin = False

    def end_watches(self) -> None:
        """Follow an EXEC or DISCARD."""
        self._state.apply([b"UNWATCH"])
        self._pipeline.follow_state()

    def execute_without_multi(self, argv: list[bytes]) -> None:
        """Get the error for such an EXEC. It ends the watches if its arguments or its user are the cause."""
        self._pipeline.run_alone(
            self._policy.submit(unchecked(Kind.READ, argv)), self._executed_without_multi
        )

    def _executed_without_multi(self, pending: Pending) -> list[bytes]:
        if is_aborted_exec(last_reply(pending.call)):
            self.end_watches()
        return pending.reply()

    def take(self, transaction: Transaction, argv: list[bytes], route: int) -> bool:
        """Take a command after MULTI. Return False if it has to wait."""
        name = name_of(argv[0]) if route == OTHER else b""
        if name == b"EXEC" or (name == b"ONCE" and len(argv) > 4 and name_of(argv[4]) == b"EXEC"):
            return self._execute(transaction, argv)
        leaves = name == b"QUIT" or (name == b"RESET" and len(argv) == 1)
        is_of_clerk = name == b"CLERK" and self._policy.is_as_node and argv[1:2] in _OF_CLERK
        if not (leaves or is_of_clerk or is_discard(argv)) and transaction.fits(argv):
            # No node knows a command without a name, so it refuses one in place of those that we keep back.
            transaction.add([b""] if name in OF_NODES else argv, route, self._replies.next_shows())
            return True
        if self._replies.due:
            return False
        if is_discard(argv):
            transaction.add(argv, route, self._replies.next_shows())
            self.dry_run(transaction)
        elif transaction.is_unanswered:
            self.dry_run(transaction)
            return False
        elif is_of_clerk:
            self._take_clerk(argv)
        elif leaves:
            self.open = None
            self._pipeline.run_next([argv])
        else:
            transaction.fail()
            self._replies.say(TOO_LARGE)
        return True

    def _take_clerk(self, argv: list[bytes]) -> None:
        """Take CLERK DISCARD or CLERK WATCH. Another connection's revisions may be of another history."""
        if argv[1] == b"DISCARD":
            self.open = None
        elif dict(zip(argv[2::2], argv[3::2], strict=False)) != self._state.watched:
            self._state.watched = dict.fromkeys(argv[2:3], NO_REVISION)
        self._replies.say(OK)

    def _refusal(self, transaction: Transaction, call: Call) -> bytes:
        """Return the error of a refused MULTI, if its commands are to run singly. Our clients' never do."""
        return b"" if self._policy.is_as_node else transaction.refusal(call)

    def dry_run(self, transaction: Transaction) -> None:
        """Get the replies that the client expects before it sends EXEC."""
        call = self._policy.submit(transaction.dry_run(self._state.watched))
        self._pipeline.run_alone(call, partial(self._dry_run_ended, transaction), shows=False)

    def _dry_run_ended(self, transaction: Transaction, pending: Pending) -> list[bytes]:
        call = pending.call
        if refusal := self._refusal(transaction, call):
            return self._run_singly(transaction, refusal, [])
        if has_failed(call) or (call.error is not None and call.before):
            self._pipeline.end()  # the client can't tell whether it is inside a transaction
            return transaction.take_errors(last_reply(call))  # a library would resend a cut pipeline
        replies = transaction.take_replies(call)
        if transaction.is_discarded:
            self.open = None
            self.end_watches()
        return replies

    def _run_singly(self, transaction: Transaction, refusal: bytes, last: list[list[bytes]]) -> list[bytes]:
        """Run the commands after a MULTI that was refused one by one, as a node does."""
        self.open = None
        self._pipeline.run_next([*transaction.commands, *last])
        return transaction.take_refusal(refusal)

    def _execute(self, transaction: Transaction, argv: list[bytes]) -> bool:
        is_alone = transaction.select is not None or bool(self._state.watched) or not self._may_begin
        if self._replies.reads or (self._replies.due and is_alone):
            return False
        self.open = None
        command = transaction.whole(argv, self._state.watched)
        if self._state.watched:
            command.pin = self._state.pin_of_watches()
        if transaction.administrative:
            command.pin = ShardPin(transaction.administrative, command.pin)
        call = self._policy.submit(command)
        if is_alone:
            self._pipeline.run_alone(call, partial(self._executed_alone, transaction, argv))
        else:
            self._replies.expect(call, command.kind is Kind.READ, partial(self.executed, transaction))
        return True

    def executed(self, transaction: Transaction, pending: Pending) -> list[bytes]:
        """Return the replies to a transaction that did not run alone."""
        self._may_begin = self._may_begin and not transaction.refusal(pending.call)
        return transaction.take_replies(pending.call) + pending.reply()

    def _executed_alone(self, transaction: Transaction, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        if refusal := self._refusal(transaction, call):
            return self._run_singly(transaction, refusal, [argv])
        self._may_begin = call.error is None
        aborted = b""
        if is_of_replaced_history(call.refusal) and not has_failed(call):
            # The watched keys may have any value in another history.
            aborted = b"_\r\n" if self._state.resp3 else b"*-1\r\n"
        if self._state.watched:
            if has_failed(call) or call.before is None:
                self._pipeline.core.disconnect("an EXEC has not ended its watches")
            self.end_watches()
        if transaction.select is not None and has_failed(call):
            self._pipeline.end()
        elif transaction.select is not None and call.error is None and call.reply not in NULLS:
            # A transaction in a session leaves the database of its connection as it was.
            self._state_commands.select_silently(transaction.select)
        return transaction.take_replies(call) + pending.reply(aborted)
