"""The proxy's retries: what steers them, and what an earlier attempt has used up."""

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
        "a script's error from a node without tags is taken for a refusal",
        "S11",
        60,
        ("client.core.connection.dialect:Dialect.read_refusal", "call.command.runs_script", "False"),
        focus={**PROXY, "untagged_ports": (1, 2, 3)},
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
        first=45,
    ),
    mutant(
        "a node does not renew the session of a blocked command",
        "S2",
        150,
        ("replica.blocking.blocked:BlockedCommands.keep_sessions", "self._proposals.add(renewal)", "pass"),
        focus=HEALTHY_PROXY,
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
)
