"""The proxy's retries, what an earlier attempt has used up, and clients that leave."""

from mutants.catalogue.mutant import HEALTHY_PROXY, PROXY, mutant

PROXY_BUGS = (
    mutant(
        "an error on a tagged connection is judged by its text",
        "S11",
        20,
        (
            "client.protocol.error_classes:judge_tagged",
            "return ErrorClass.ANSWERED",
            "return judge(error.text)",
        ),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a node tags a script's error as its own",
        "S11",
        20,
        ("server.clients.net.reply_queue:ReplyQueue._refused", "if error.by_node else", "if True else"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a retried EXEC has no watched revisions",
        "S7",
        40,
        (
            "client.failover.transaction:Transaction.whole",
            "start + _watching(watched) + rest",
            "start + rest",
        ),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a retried blocking pop ends without a final attempt",
        "S2",
        100,
        ("client.core.shard.client:ShardClient._answered", "and reply in NULLS", "and False"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a node does not renew the session of a blocked command",
        "S2",
        150,
        ("replica.blocking.blocked:BlockedCommands.keep_sessions", "self._proposals.add(renewal)", "pass"),
        focus=HEALTHY_PROXY | {"patient": True},
    ),
    mutant(
        "the proxy reports an open outcome as not applied",
        "S3",
        40,
        ("client.failover.replies:last_reply", "if isinstance(error, NotApplied) else", "if True else"),
        focus=PROXY,
    ),
    mutant(
        "a retried read sees its client's later write",
        "P9",
        150,
        (
            "client.failover.pipeline:Pipeline.run",
            "if writes and replies.reads:",
            "if False:",
        ),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a read in a pipeline is retried outside the session",
        "P9",
        150,
        (
            "client.failover.pipeline:Pipeline.run",
            "else command, once)",
            "else command)",
        ),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "a retried XREAD starts from $ again",
        "S3",
        100,
        ("client.protocol.stream_ends:from_ends", "return wait.command(words)", "return wait.command()"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy takes an equal write for a resend although its flag forbids that",
        "S3",
        200,
        ("proxy.clients:Clients.__init__", " if resend_guard else None", ""),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy takes a write for a resend that is not its connection's first command",
        "S3",
        100,
        ("proxy.resends:NewConnection.is_resend", "self.is_over = self._departure is None and", "False and"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy refuses the resend of an idempotent write",
        "S3",
        200,
        ("proxy.resends:Resends.depart", "if is_harmless or", "if not writes or"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy hands an element to a client that has given up",
        "S3",
        100,
        ("proxy.waits:Waits._popped", "self._policy.state.gets_pops and not is_late", "True"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy drops an element that it can't hand over",
        "S3",
        100,
        ("proxy.waits:Waits._popped", "self._put_back([put_back(argv, call.reply)], pin, pending)", "pass"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy drops the commands of a client that has half-closed",
        "S3",
        40,
        ("proxy.policy:ClientPolicy.note_finished", "return not (is_failure or", "return not (True or"),
        focus=HEALTHY_PROXY,
    ),
    mutant(
        "the proxy takes any connection's next equal write for a resend",  # the rule of 0.6.0
        "S3",
        20,
        (
            "proxy.policy:ClientPolicy.submit",
            "self._new is not None and self._is_resend(self._new, command)",
            "(resends := self._clients.resends) and not self.state.has_left"
            " and self._is_resend(NewConnection(resends, self._settings), command)",
        ),
        (
            "proxy.policy:ClientPolicy.share",
            "self._new is not None",
            "(self._clients.resends and self._clients.resends.departures)",
        ),
        focus=HEALTHY_PROXY,
    ),
)
