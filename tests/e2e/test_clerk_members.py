"""A Clerk that was given one server goes on when all members have been replaced."""

from __future__ import annotations

import pytest

from balsadb import BlockingClerk
from balsadb.client import ClerkOptions
from balsadb.client.tools.ask import ask, pairs
from balsadb.errors import ClientError
from balsadb.util.address import parse_address
from kit.waiting import wait_until

WAIT_SECONDS = 40.0


def voters(cluster):
    """Return the voters as the newest node knows them: one that was removed hears of nothing any more."""
    try:
        address = parse_address(cluster.running[-1].client_address)
        return sorted(pairs(ask(address, ["RAFT", "STATUS"], 5.0))["voters"])
    except ClientError:
        return []


@pytest.mark.long
def test_a_clerk_follows_the_members_until_none_is_left_that_it_was_given(cluster):
    options = ClerkOptions(leader_interval=0.2)
    written = 0
    with BlockingClerk(cluster.servers[:1], timeout=30, options=options) as clerk:

        def write():
            nonlocal written
            clerk.append("k", f"{written};")
            written += 1

        def write_until(condition):
            def written_and_true():
                write()
                return condition()

            wait_until(written_and_true, WAIT_SECONDS)

        for old, new in ((1, 4), (2, 5), (3, 6)):
            cluster.join(new)
            write_until(lambda new=new: new in voters(cluster))
            with BlockingClerk(cluster.servers) as operator:
                operator.execute("RAFT", "REMOVE", old)
            write_until(lambda old=old: old not in voters(cluster))
            cluster.forget(old)
            for _ in range(10):
                write()
        write_until(lambda: voters(cluster) == [4, 5, 6])
        assert clerk.get("k") == b"".join(b"%d;" % number for number in range(written))
