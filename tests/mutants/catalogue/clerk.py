"""What the Clerk tells its callers, and what it sends again (rules S1-S3)."""

from mutants.catalogue.mutant import mutant, scripted

NETWORK = "client/test_exactly_once.py::test_nothing_is_lost_or_doubled_and_every_error_tells_the_truth"

AT_WORK = {"clerks": True, "types": False, "users": False, "nodes": 3, "crashes": 60.0, "resets": 30.0}
"""Servers that end before they have answered."""

CLERK = (
    scripted(
        "a refusal after an open outcome is told as not applied",
        "S3",
        NETWORK,
        ("client.call_queue:CallQueue.refused", "call.is_open and call.kind is not Kind.READ", "False"),
    ),
    scripted(
        "an answer that says unknown is forgotten",
        "S3",
        NETWORK,
        ("client.call_queue:CallQueue.refused", "call.is_open = True", "pass"),
    ),
    scripted(
        "a lost connection is taken for a refusal",
        "S3",
        NETWORK,
        (
            "client.call_queue:CallQueue.unanswered",
            "call.reason, call.is_open = reason, True",
            "call.reason = reason",
        ),
    ),
    scripted(
        "a write with an open outcome moves to the next session",
        "S1",
        NETWORK,
        ("client.call_queue:CallQueue._detach_from_session", "if call.is_open:", "if False:"),
    ),
    scripted(
        "the lowest number that waits for an answer is told too high",
        "S2",
        NETWORK,
        ("client.session:Session.answered", "and self._lowest not in self._open", ""),
    ),
    scripted(
        "a write without a session is sent again though its outcome is open",
        "S3",
        "client/test_core.py",
        ("client.call_queue:CallQueue.unanswered", "call.kind is Kind.PLAIN or self.closed", "self.closed"),
    ),
    mutant(
        "a write that is sent again gets a new number",
        "S2",
        100,
        (
            "client.call_queue:CallQueue.unanswered",
            "again.append(call)",
            "call.session = None; again.append(call)",
        ),
        focus=AT_WORK,
    ),
    mutant(
        "a number is acknowledged while earlier ones wait for their answers",
        "S2",
        100,
        ("client.session:Session.encode", 'b"%d" % self._lowest', 'b"%d" % number'),
        focus=AT_WORK,
    ),
    mutant(
        "a write that was sent is told as not applied when its time is over",
        "S3",
        60,
        ("client.call_queue:CallQueue._unanswered", "if call.kind is Kind.READ:", "if True:"),
        focus=AT_WORK,
    ),
    mutant(
        "a write that waits for another attempt is told as not applied though its outcome is open",
        "S3",
        100,
        ("client.call_queue:CallQueue._gave_up", "if call.is_open:", "if False:"),
        focus=AT_WORK,
    ),
    mutant(
        "a reply of a connection that was given up is taken for that of a new call",
        "P6",
        100,
        (
            "client.core:ClerkCore.received",
            "link = self._links.get(number)",
            "link = self._links.get(number) or self._current",
        ),
        focus=AT_WORK,
    ),
    mutant(
        "a call whose time is over leaves its answer to the next one",
        "P6",
        60,
        (
            "client.core:ClerkCore._take",
            "what = sent.popleft()",
            "what = sent.popleft()\n"
            "        while sent and getattr(what, 'done', False): what = sent.popleft()",
        ),
        focus=AT_WORK,
    ),
)
