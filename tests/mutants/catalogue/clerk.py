"""The Clerk's retries and the outcomes that it reports (rules S2, S3, P6)."""

from msgspec import structs

from balsadb.sim.faults import FaultPlan
from mutants.catalogue.mutant import mutant, scripted

LOST_REPLIES = {"clerks": True, "types": False, "users": False, "nodes": 3, "crashes": 60.0, "resets": 30.0}
"""Servers that crash or reset connections before they reply."""
HEALTHY = structs.asdict(FaultPlan(nodes=3, clerks=True))
"""Servers that answer soon, so that commands take the direct path. Only its connections are cut."""

CLERK = (
    scripted(
        "a rejection after an unknown outcome is reported as not applied",
        "S3",
        "client/core/test_exactly_once.py::test_nothing_is_lost_or_doubled_and_every_error_tells_the_truth",
        (
            "client.core.shard.retry_rule:_final_error",
            "_may_have_run(call)",
            "False",
        ),
    ),
    scripted(
        "a script's error is taken for the node's own",
        "S11",
        "client/core/test_tags.py::test_a_commands_error_is_its_reply_whatever_it_says",
        ("client.protocol.error_classes:judge_tagged", "if not error.by_node:", "if False:"),
    ),
    mutant(
        "an ordered pipeline is resent in reverse order",
        "P9",
        40,
        ("client.core.shard.call_queue:_in_order", "call.serial", "-call.serial"),
        focus={**LOST_REPLIES, "bulk": False},
    ),
    mutant(
        "a retried write gets a new sequence number",
        "S2",
        100,
        (
            "client.core.shard.retry_rule:RetryRule.unanswered",
            "again.append(call)",
            "call.session = None; again.append(call)",
        ),
        focus=LOST_REPLIES,
    ),
    mutant(
        "a write that is taken over from the direct path gets a new sequence number",
        "S2",
        10,
        (
            "client.core.shard.direct:DirectPath.end",
            "call.sequence = self._numbers[place]",
            "self._session.answered(self._numbers[place]); call.sequence = self._session.next_number()",
        ),
        focus=HEALTHY,
    ),
    mutant(
        "a sequence number is acknowledged while earlier ones are pending",
        "S2",
        100,
        ("client.core.session:Session.encode", 'b"%d" % self._lowest', 'b"%d" % number'),
        focus=LOST_REPLIES,
    ),
    mutant(
        "a sent write that times out is reported as not applied",
        "S3",
        60,
        ("client.core.shard.retry_rule:RetryRule._no_reply", "if call.kind is Kind.READ:", "if True:"),
        focus=LOST_REPLIES,
    ),
    mutant(
        "a write with an unknown outcome that awaits a retry is reported as not applied",
        "S3",
        100,
        ("client.core.shard.retry_rule:RetryRule._gave_up", "if call.is_open:", "if False:"),
        focus=LOST_REPLIES,
    ),
    mutant(
        "a reply on an abandoned connection is matched to a new call",
        "P6",
        100,
        (
            "client.core.router:Router.received",
            "self._connections.get(number)",
            "self._connections.get(number) "
            "or (None if number in self._main.followers.links else self._main.connections.current)",
        ),
        focus=LOST_REPLIES,
        first=117,
    ),
    mutant(
        "the reply to a timed-out call goes to the next call",
        "P6",
        60,
        (
            "client.core.connection.connection:Connection.read",
            "what = self.sent.popleft()",
            "what = self.sent.popleft()\n"
            "    while self.sent and getattr(what, 'done', False): what = self.sent.popleft()",
        ),
        focus=LOST_REPLIES,
    ),
)
