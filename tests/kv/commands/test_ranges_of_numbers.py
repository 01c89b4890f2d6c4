"""Numbers that a command could not negate are refused before it tries."""

from __future__ import annotations

import pytest


@pytest.mark.parametrize(
    "command",
    ["LPOS l a RANK {}", "LREM l {} a", "ZRANDMEMBER z {}", "SRANDMEMBER s {}", "HRANDFIELD h {} WITHVALUES"],
)
def test_the_least_integer_is_out_of_range(fed, command):
    refused = "-ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"
    assert fed.do(command.format(-(2**63))) == refused
