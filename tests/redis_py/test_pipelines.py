"""A pipeline that fails says what may have run, ends in time, and leaves no reply for the next call."""

from __future__ import annotations

import threading
import time

import pytest
import redis
from redis.utils import HIREDIS_AVAILABLE

from balsadb.client.tools.ask import ask
from balsadb.redis import NotApplied, OutcomeUnknown, Redis
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address

pytestmark = pytest.mark.slow


def test_a_value_that_is_not_utf_8_leaves_no_reply_behind(url):
    with Redis.from_url(url, decode_responses=True) as r:
        r.mset({"binary": b"\xff", "text": "text"})
        connection = r.connection_pool.make_connection()
        connection.send_packed_command(connection.pack_commands([("GET", "binary"), ("INCR", "n")]))
        with pytest.raises(UnicodeDecodeError):
            connection.read_response()
        connection.send_command("GET", "text")
        assert connection.read_response() == "text"
        connection.disconnect()


@pytest.mark.skipif(redis.VERSION < (5,) or not HIREDIS_AVAILABLE, reason="needs RESP3 and hiredis")
def test_a_reply_that_hiredis_rejects_does_not_break_the_connection(url):
    with Redis.from_url(url, protocol=3) as r:
        with pytest.raises(TypeError):
            r.eval("redis.setresp(3) return {map={[{1}]=1}}", 0)
        assert r.incr("n") == 1


def test_not_applied_holds_for_the_whole_pipeline(redis_clock):
    def kill_when_blocked():
        while not ask(parse_address(cluster.servers[0]), ["INFO", "clients"], 30).count(b"blocked_clients:1"):
            time.sleep(0.01)
        cluster.kill()
        redis_clock.run_at(redis_clock.FAST)

    with LocalCluster(nodes=1) as cluster, Redis(host=cluster.servers[0], socket_timeout=1) as r:
        r.set("n", 0)
        killer = threading.Thread(target=kill_when_blocked)
        killer.start()
        with pytest.raises(OutcomeUnknown, match="a part of the pipeline"):
            r.pipeline(transaction=False).incr("n").xread({"s": "0"}, block=30_000).execute()
        killer.join()
        with pytest.raises(NotApplied):
            r.pipeline(transaction=False).incr("n").incr("n").execute()


def test_a_sessions_renewal_does_not_prolong_a_call(redis_clock):
    with LocalCluster(nodes=1) as cluster, Redis(host=cluster.servers[0], socket_timeout=1) as r:
        connection = r.connection_pool.make_connection()
        connection.send_command("SET", "k", "v")
        connection.read_response()
        connection._conversation.driver.core.status.session.renewed_at -= 21  # the renewal is due
        cluster.kill()
        redis_clock.run_at(1)
        began = time.monotonic()
        connection.send_packed_command(connection.pack_commands([("KEYS", "*"), ("INCR", "n")]))
        with pytest.raises(NotApplied):
            connection.read_response()
        assert time.monotonic() - began < 20
