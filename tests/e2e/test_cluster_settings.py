"""A setting of the whole cluster among real processes."""

from __future__ import annotations

import pytest
from redis import Redis, ResponseError

from kit.waiting import wait_until


def node(address: str) -> Redis:
    host, port = address.rsplit(":", 1)
    return Redis(host, int(port), socket_timeout=10)


def test_the_step_budget_is_set_through_one_node_for_all(shared_cluster):
    setting, running, _ = map(node, shared_cluster.servers)
    # A new cluster is ready shortly before it reaches the feature level that has this setting.
    wait_until(lambda: setting.config_get("script-max-steps") and running.config_get("script-max-steps"), 30)
    [former] = setting.config_get("script-max-steps").values()
    setting.config_set("script-max-steps", 100_000)
    try:
        with pytest.raises(ResponseError, match="more than 100000 steps"):
            running.eval("while true do end", 0)
        assert running.config_get("script-*-steps") == {"script-max-steps": "100000"}
    finally:
        setting.config_set("script-max-steps", former)
