"""Reads that the client confirms (rule R10)."""

from mutants.catalogue.mutant import CONFIRMED_READS, mutant

FOLLOWERS = "client.core.shard.followers:Followers"
NODE = "replica.reads.confirmation:ClientConfirmation"

CONFIRMATION_BUGS = (
    mutant(
        "a follower's answer from before the read began confirms it",
        "R10",
        50,
        (f"{FOLLOWERS}.ask", "self.awaited.add(number)", "pass"),
        focus=CONFIRMED_READS,
    ),
    mutant(
        "a follower's term is not compared",
        "R10",
        50,
        (
            f"{FOLLOWERS}.received",
            "replies[-1] not in (link.idle, link.busy)",
            "type(replies[-1]) is not bytes",
        ),
        focus=CONFIRMED_READS,
    ),
    mutant(
        "a node that does not vote confirms a read",
        "R10",
        100,
        (
            f"{NODE}._is_quorum",
            "is_quorum_of(core.halves, [core.id, *followers])",
            "all(2 * (len(followers) + 1) > len(half) for half in core.halves)",
        ),
        (f"{NODE}.offer", "peer.votes and ", ""),
        (f"{NODE}.offer", "key=lambda peer: peer.spared", "key=lambda peer: peer.votes"),
        focus={**CONFIRMED_READS, "changes": 120.0, "pauses": 0.0},
        first=58,
    ),
    mutant(
        "the leader's reply does not wait for the followers",
        "R10",
        50,
        ("client.core.shard.client:ShardClient._answered", "call.header and not", "False and not"),
        focus=CONFIRMED_READS,
    ),
)
