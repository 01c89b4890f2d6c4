"""What clients are told later than they asked, or without asking: waits, messages, changes of keys."""

from mutants.catalogue.mutant import FEEDS, mutant, scripted

CALM = {
    **FEEDS,
    **dict.fromkeys(("loss", "straggling", "partitions", "clogs", "pauses", "slow_sync"), 0.0),
    "coups": 20.0,
    "election_ticks": 10,
}
"""The same with leaders that last, on links and disks that leave clients more to do."""

FEED_BUGS = (
    mutant(
        "a waiting command is forgotten when its leader is gone",
        "P1",
        40,
        (
            "replica.proposals:Proposals.discard_dead",
            "for request in payload.requests]",
            "for request in payload.requests if not request.waits]",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a waiting command runs twice for two elements",
        "P2",
        40,
        ("replica.waiters:Waiters.wake", "waiter.retrying or not (", "not ("),
        focus=FEEDS,
    ),
    mutant(
        "a client that stops waiting leaves a command that takes an element",
        "P2",
        40,
        ("replica.waiters:Waiters.forget", "None if waiter.retrying else waiter.reply", "waiter.reply"),
        focus=CALM,
    ),
    mutant(
        "a wait never ends with its time",
        "P4",
        10,
        (
            "replica.blocking:BlockedCommands.end_waits",
            "self._waiters.overdue(now_ms)",
            "self._waiters.overdue(0)",
        ),
        focus=FEEDS,
    ),
    scripted(
        "a node that is sent a state does not look for elements in it",
        "C4",
        "replica/test_waiters.py::test_an_element_in_the_state_of_another_node_is_not_missed",
        ("replica.executor:Executor.install", "self.blocked.wake_all()", "pass"),
    ),
    scripted(
        "clients wait at a node that was removed",
        "P5",
        "replica/test_missed_messages.py::test_a_node_that_was_removed_misses_messages_and_lets_no_command_wait",
        ("replica.replica:Replica._refuse_all", "*due, *self._waiters.everything()", "*due"),
    ),
    mutant(
        "a message is delivered before it is committed",
        "P1",
        10,
        (
            "replica.replica:Replica._dispatch",
            "self._proposals.add(request)",
            "self._proposals.add(request); from balsadb.kv.state.side_effects import Publication; "
            "self._observed.messages += "
            "[Publication(argv[1], argv[2], False) for argv in request.commands if argv[0] == b'PUBLISH']",
        ),
        focus=FEEDS,
    ),
    mutant(
        "messages of a turn come in another order",
        "S4",
        40,
        (
            "server.clients.services.subscriptions:Subscriptions.publish",
            "for message in messages:",
            "for message in reversed(messages):",
        ),
        focus=FEEDS,
    ),
    mutant(
        "subscribers do not learn that their node was sent a state",
        "C4",
        40,
        ("replica.executor:Executor.install", "self.missed = True", "pass"),
        focus=FEEDS,
    ),
    mutant(
        "a start publishes again what it replays",
        "S4",
        40,
        ("replica.executor:Executor._apply_entry", "if index <= self._loaded_index:", "if False:"),
        focus=FEEDS,
    ),
    mutant(
        "a script that fails has published",
        "S5",
        20,
        (
            "kv.commands.scripting:_run_inside",
            "return ErrorReply(error.text)",
            "space.observed.messages += inner.observed.messages; return ErrorReply(error.text)",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a script that fails leaves what it has written",
        "S5",
        20,
        (
            "kv.commands.scripting:_run_inside",
            "return ErrorReply(error.text)",
            "space.commit(); return ErrorReply(error.text)",
        ),
        focus=FEEDS,
    ),
    mutant(
        "the random numbers of a script depend on the node",
        "S4",
        20,
        ("kv.commands.scripting:_Commands.seed", "self._space.rng().draw()", "id(self._space) % 1000"),
        focus=FEEDS,
    ),
    mutant(
        "changes are passed over in silence after an installed state",
        "C4",
        40,
        ("kv.apply.machine:StateMachine._load", "self._space.history.begin(metadata.index)", "pass"),
        focus=FEEDS,
    ),
    mutant(
        "after a start a node claims to know all changes",
        "C4",
        40,
        ("kv.apply.machine:StateMachine._load", "history.begin(metadata.index)", "history.begin(0)"),
        focus=CALM,
    ),
    mutant(
        "the last change comes again at another node",
        "S4",
        10,
        (
            "kv.state.change_feed:ChangeFeed.behind",
            "bisect_right(self._indexes, index,",
            "bisect_right(self._indexes, index - 1,",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a revision is found too old one change late",
        "S4",
        40,
        ("kv.state.change_feed:ChangeFeed.reaches", "self.oldest", "self.oldest - 1"),
        focus=CALM,
    ),
    mutant(
        "an expired key is no change",
        "S6",
        40,
        ("kv.apply.machine:StateMachine._advance", "self.observed.disown()", "self.observed.changes = {}"),
        focus=FEEDS,
    ),
    mutant(
        "a client that follows keys sleeps through a change",
        "S4",
        20,
        (
            "replica.executor:Executor._tell_changes",
            "blocked.wake_following(self._machine.keep_changes())",
            "self._machine.keep_changes()",
        ),
        focus=FEEDS,
    ),
)
