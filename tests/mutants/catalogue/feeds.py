"""Blocking commands, pub/sub and the change feed."""

from mutants.catalogue.mutant import FEEDS, mutant

CALM = {
    **FEEDS,
    **dict.fromkeys(("loss", "straggling", "partitions", "clogs", "pauses", "slow_sync"), 0.0),
    "coups": 20.0,
    "election_ticks": 10,
}
"""FEEDS with stable leaders and healthy links and disks, so that clients complete more operations."""

FEED_BUGS = (
    mutant(
        "a blocking command is lost when the leader changes",
        "P1",
        40,
        (
            "replica.writes.proposals:Proposals.discard_dead",
            "for request in payload.requests]",
            "for request in payload.requests if not request.waits]",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a blocking command runs twice for two elements",
        "P2",
        40,
        ("replica.blocking.waiters:_wake_first", "if waiter.retrying:", "if False:"),
        focus=FEEDS,
    ),
    mutant(
        "a client that stops waiting leaves a command that takes an element",
        "P2",
        40,
        (
            "replica.blocking.waiters:Waiters.forget",
            "None if waiter.retrying else waiter.reply",
            "waiter.reply",
        ),
        focus=CALM,
        first=60,
    ),
    mutant(
        "a blocking command never times out",
        "P4",
        10,
        (
            "replica.blocking.blocked:BlockedCommands.tick",
            "self.waiters.overdue(now_ms)",
            "self.waiters.overdue(0)",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a message is delivered before it is committed",
        "P1",
        10,
        (
            "replica.requests.intake:Intake._queue_write",
            "    queues = ",
            "    from balsadb.protocol.reply import Publication\n"
            "    published = [argv for argv in request.commands if argv[0] == b'PUBLISH']\n"
            "    self._machine.observed.messages += [Publication(*argv[1:], False) for argv in published]\n"
            "    queues = ",
        ),
        focus=FEEDS,
    ),
    mutant(
        "messages of a turn are published in reverse order",
        "S4",
        40,
        (
            "server.clients.services.subscriptions:Subscriptions.publish",
            "FanOut(messages,",
            "FanOut(reversed(messages),",
        ),
        focus=FEEDS,
    ),
    mutant(
        "subscribers are not told that their node installed a snapshot",
        "C4",
        40,
        ("replica.applying.responder:Responder.installed", "self.messages.skip()", "pass"),
        focus=FEEDS,
    ),
    mutant(
        "a restart republishes the messages that it replays",
        "S4",
        40,
        (
            "replica.applying.executor:Executor._publish",
            "if index <= self._status.loaded_index:",
            "if False:",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a subscriber that moves skips a message",
        "M6",
        20,
        (
            "replica.applying.message_history:MessageHistory.after",
            "key=_INDEX) :]",
            "key=_INDEX) + 1 :]",
        ),
        focus=FEEDS,
    ),
    mutant(
        "UNSUBSCRIBE overtakes the messages that its node has not applied",
        "M6",
        60,
        (
            "server.clients.net.unsubscribe_barrier:UnsubscribeBarrier.holds_back",
            "if self.cleared > 0 or",
            "if True or",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a subscriber resumes at a node that no longer has its messages",
        "M6",
        40,
        ("server.clients.services.positions:Positions.resume", "history.oldest <= start", "0 <= start"),
        focus=FEEDS,
    ),
    mutant(
        "a subscriber gets the messages of a node before it has resumed there",
        "M6",
        20,
        (
            "client.failover.position:SubscriberPosition.resumption",
            "if self.is_lost or",
            "self._is_resuming = False\n    if self.is_lost or",
        ),
        focus=FEEDS,
    ),
    mutant(
        "a failed script publishes its messages",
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
        "a failed script is not rolled back",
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
        "the change feed silently skips changes after a snapshot",
        "C4",
        40,
        ("kv.apply.machine:StateMachine._load", "space.state.history.begin(metadata.index)", "pass"),
        focus=FEEDS,
    ),
    mutant(
        "the change feed claims a full history after a restart",
        "C4",
        40,
        ("kv.apply.machine:StateMachine._load", "history.begin(metadata.index)", "history.begin(0)"),
        focus=CALM,
    ),
    mutant(
        "the change feed repeats the last change on another node",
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
        "the check for an expired revision is off by one",
        "S4",
        40,
        ("kv.state.change_feed:ChangeFeed.reaches", "self.oldest", "self.oldest - 1"),
        focus=CALM,
    ),
    mutant(
        "the change feed omits expired keys",
        "S6",
        40,
        ("kv.apply.machine:StateMachine._advance", "self.observed.disown()", "self.observed.changes = {}"),
        focus=FEEDS,
    ),
    mutant(
        "a change feed client is not woken by a change",
        "S4",
        20,
        (
            "replica.applying.responder:Responder.tell_changes",
            "blocked.wake_following(self._machine.awaited.keep_changes())",
            "self._machine.awaited.keep_changes()",
        ),
        focus=FEEDS,
    ),
)
