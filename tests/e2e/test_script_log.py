"""What a script logs stands once in the event log of its client's node."""

from __future__ import annotations

import redis

from balsadb.testing import LocalCluster

SCRIPT = """
redis.log(redis.LOG_DEBUG, 'quiet')
redis.log(redis.LOG_WARNING, 'loud', 7, '\\nevent=forged')
return redis.call('incr', KEYS[1])
"""


def test_the_node_of_the_client_writes_the_lines_of_a_script():
    with LocalCluster() as cluster:
        clients = [redis.Redis.from_url(f"redis://{server}") for server in cluster.servers]
        assert clients[1].eval(SCRIPT, 1, "n") == 1
        for client in clients:
            with client:
                assert client.get("n") == b"1"
        logs = [node.log_path.read_text().splitlines() for node in cluster.nodes.values()]
    before, [line], behind = ([line for line in log if " event=script " in line] for log in logs)
    assert (before, behind) == ([], [])
    assert " level=warning " in line
    assert line.endswith(r'text="loud 7 \nevent=forged"')
