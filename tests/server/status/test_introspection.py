"""What a node can tell of itself beyond what its parts say."""

from __future__ import annotations

import asyncio

import pytest

from server.lone_node import lone_node


@pytest.mark.slow
def test_the_cause_of_a_handover_is_a_stop_a_slow_disk_or_unknown(tmp_path):
    async def scenario() -> None:
        async with lone_node(tmp_path / "data") as node:
            introspection, log = node._introspection, node._driver.log
            role = node.replica.node.core.state
            log._write_took = 0.001
            assert introspection._why_handing_over(role) == ""
            log._write_took = 1.25
            assert introspection._why_handing_over(role) == "its disk is slow, a write to the log takes 1.2 s"
            introspection.stopping = True
            assert introspection._why_handing_over(role) == "it stops"

    asyncio.run(scenario())


def test_a_write_that_does_not_end_counts_as_long_as_it_lasts(tmp_path):
    async def scenario() -> None:
        async with lone_node(tmp_path / "data") as node:
            log = node._driver.log
            log._write_took, log.is_idle, log._write_began = 0.001, False, 0.0
            assert log.write_seconds > 1
            log.is_idle = True
            assert log.write_seconds == 0.001

    asyncio.run(scenario())
