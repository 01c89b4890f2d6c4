"""The Unix socket, the Sentinel port, and a node that does not pose as a Redis Cluster."""

from __future__ import annotations

import os
import socket
import stat

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from balsadb import BlockingClerk
from balsadb.errors import UsageError
from balsadb.server.auth import protection
from balsadb.server.clients.net.unix_socket import UnixSocket
from balsadb.server.config import make_config
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from real_redis import free_port

PASSWORD = "the operator's"
LEAST = {"id": 1, "data_dir": "data", "listen": "127.0.0.1:7001", "cluster": "1=127.0.0.1:8001"}
CERTIFIED = {"tls_cert": "cert", "tls_key": "key", "tls_ca": "ca", "unix_socket": "socket"}


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the whole path may be too long for a socket
    return "redis.sock"


@pytest.mark.slow
def test_a_unix_socket_needs_the_password_survives_a_kill_and_is_removed_at_a_stop(socket_path):
    path = str(socket_path)
    settings = {"unix-socket": path, "unix-socket-mode": "660"}
    with LocalCluster(nodes=1, password=PASSWORD, settings=settings) as cluster:
        cluster.wait_ready()
        cluster.kill()
        cluster.start()
        cluster.wait_ready()
        assert stat.S_IMODE(os.stat(path).st_mode) == 0o660
        with (
            redis.Redis(unix_socket_path=path, retry=Retry(NoBackoff(), 0)) as stranger,
            pytest.raises(redis.AuthenticationError),
        ):
            stranger.ping()
        with redis.Redis(unix_socket_path=path, password=PASSWORD) as client:
            assert client.incr("key") == 1
            own = client.client_info()
            assert (own["addr"], own["laddr"], own["flags"]) == (f"{path}:0", f"{path}:0", "U")
            assert client.config_get("unixsocket*") == {"unixsocket": path, "unixsocketperm": "660"}
        cluster.stop()
        assert not os.path.exists(path)


def test_a_socket_in_use_is_left_alone(path):
    first = UnixSocket(path, 0o600)
    with first.socket:
        first.socket.listen()
        with pytest.raises(OSError, match="another process listens"):
            UnixSocket(path, 0o600)
    second = UnixSocket(path, 0o600)
    with second.socket, socket.socket(socket.AF_UNIX) as caller:
        second.socket.listen()
        caller.connect(path)


def test_another_file_is_left_alone(path):
    bound = UnixSocket(path, 0o600)
    with bound.socket:
        os.unlink(path)
        os.mkdir(path)
        bound.remove()
    with pytest.raises(OSError, match="no socket"):
        UnixSocket(path, 0o600)


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"unix_socket": "socket", "unix_socket_mode": 0o660}, "octal digits"),
        ({"unix_socket": "socket", "unix_socket_mode": "690"}, "octal digits"),
        ({"unix_socket_mode": "660"}, "no use without --unix-socket"),
        ({**CERTIFIED, "unix_socket_mode": "666"}, "without a certificate"),
        ({"sentinel_listen": "127.0.0.2:7001"}, "a port of its own"),
        ({"sentinel_listen": "0.0.0.0:26379"}, "--sentinel-listen 0.0.0.0:26379 is open to other machines"),
        ({"cluster_enabled": "never"}, "neither true nor false"),
    ],
)
def test_bad_settings_are_refused(settings, words):
    with pytest.raises(UsageError, match=words):
        protection.check(make_config(LEAST | settings))


@pytest.mark.slow
def test_a_node_poses_as_a_sentinel_on_one_port_and_as_a_single_redis_on_the_other():
    port = free_port()
    settings = {"sentinel-listen": f"127.0.0.1:{port}", "cluster-enabled": "no"}
    with LocalCluster(nodes=1, settings=settings) as cluster:
        cluster.wait_ready()
        address = parse_address(cluster.servers[0])
        with redis.Redis(port=port, protocol=2) as sentinel:
            info = sentinel.info()
            assert (info["redis_mode"], info["master0"]["address"]) == ("sentinel", cluster.servers[0])
            assert "role" not in info
            assert sentinel.execute_command("ROLE") == [b"sentinel", [b"mymaster"]]
            assert b"sentinel" in sentinel.execute_command("HELLO")
        assert Sentinel([("127.0.0.1", port)]).discover_master("mymaster") == address
        with redis.Redis(*address) as client:
            assert (client.info()["redis_mode"], client.info()["cluster_enabled"]) == ("standalone", 0)
            assert client.config_get("cluster-enabled") == {"cluster-enabled": "no"}
            with pytest.raises(redis.ResponseError, match="cluster support disabled"):
                client.execute_command("CLUSTER", "INFO")
            assert len(client.execute_command("CLUSTER", "SLOTS")) == 1
        with BlockingClerk(cluster.servers) as clerk:
            assert clerk.execute("INCR", "key") == 1
