"""The sources that people have: clusters, replicas, single databases, and those with TLS or a password."""

import os
import signal
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
import redis as redis_py

from balsadb.migration.live.login import Login
from balsadb.migration.live.source import Source
from balsadb.testing import LocalCluster
from certificates import client_tls, server_settings
from e2e.migration.contents import contents, raw
from e2e.migration.migrating import PATIENCE_SECONDS, port_of, url_of
from e2e.migration.sources import Redis, redis_cluster, replica_of
from kit.waiting import wait_until


def words(url, servers, *flags):
    return [sys.executable, "-m", "balsadb", "import", url, "--servers", servers, *map(str, flags)]


def run(url, servers, *flags, **variables):
    """Return the status and all output."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "env": os.environ | variables}
    done = subprocess.run(words(url, servers, *flags), text=True, timeout=PATIENCE_SECONDS, **options)
    return done.returncode, done.stdout


@contextmanager
def in_step(url, cluster):
    command = words(url, cluster.servers[0], "--follow")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert any(line.startswith("In step") for line in process.stdout)
            yield process
        finally:
            process.kill()


def ending(process):
    said = process.stdout.read()
    return process.wait(), said


# ------------------------------------------------------------------- databases


def test_a_url_with_a_database_brings_that_one_alone(cluster, old, new):
    old.set("stale", 1)
    raw(port_of(old), 5).set("wanted", 1)
    new.set("of another program", 1)
    status, said = run(f"{url_of(old)}/5", cluster.servers[0], "--continue")
    assert status == 0
    assert "also has keys in: 0" in said
    assert contents(port_of(new)).keys() == {(0, b"of another program"), (5, b"wanted")}


@pytest.mark.parametrize(
    ("path", "servers", "flags"),
    [("/20", "{}", "--to-db 2"), ("?db=20", "redis://{}/2", ""), ("", "{}", "--from-db 20 --to-db 2")],
)
def test_a_database_goes_into_the_one_that_is_asked_for(cluster, new, tmp_path, path, servers, flags):
    with Redis(tmp_path, "--databases", 32) as source:
        raw(source.port, 20).set("wanted", 1)
        source.client.set("other", 1)
        assert run(source.url + path, servers.format(cluster.servers[0]), *flags.split())[0] == 0
    assert contents(port_of(new)).keys() == {(2, b"wanted")}


def test_databases_that_do_not_fit_are_refused_before_anything_is_written(cluster, new, tmp_path):
    with Redis(tmp_path, "--databases", 32) as source:
        raw(source.port, 20).set("high", 1)
        source.client.set("low", 1)
        for flags, advice in ("", "--from-db 20 --to-db N"), ("--to-db 1", "name it in the URL"):
            status, said = run(source.url, cluster.servers[0], *flags.split())
            assert (status, advice in said) == (2, True)
    assert not contents(port_of(new))


# ------------------------------------------------- restarts, replicas, clusters


def test_following_stops_when_the_source_restarts(cluster, new, tmp_path):
    with Redis(tmp_path) as source:
        source.client.set("key", 1)
        with in_step(source.url, cluster) as process:
            source.kill()
            source.start()
            status, said = ending(process)
        assert source.client.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}
    assert (status, new.keys()) == (1, [b"key"])
    assert "is another one" in said


def test_sigterm_ends_following_as_ctrl_c_does(cluster, old, new):
    with in_step(url_of(old), cluster) as process:
        old.set("last", 1)
        process.terminate()
        assert ending(process)[0] == 0
    assert new.keys() == [b"last"]
    assert old.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}


def test_a_replica_is_a_source_only_while_it_has_its_master(cluster, new, tmp_path):
    with Redis(tmp_path) as master, replica_of(master, tmp_path) as replica:
        master.client.set("key", 1)
        wait_until(replica.client.dbsize, PATIENCE_SECONDS)
        assert run(replica.url, cluster.servers[0])[0] == 0
        master.kill()
        wait_until(
            lambda: replica.client.info("replication")["master_link_status"] == "down", PATIENCE_SECONDS
        )
        status, said = run(replica.url, cluster.servers[0], "--continue")
    assert (status, new.keys()) == (1, [b"key"])
    assert "a replica that has lost its master" in said


@pytest.mark.long
def test_a_replica_whose_master_is_frozen_is_no_source(cluster, new, tmp_path):
    with Redis(tmp_path) as master, replica_of(master, tmp_path) as replica:
        master.process.send_signal(signal.SIGSTOP)
        status, said = run(replica.url, cluster.servers[0], "--timeout", 5)
    assert status == 1
    assert "has heard nothing from its master" in said


def test_following_stops_when_a_replica_loads_an_empty_master(cluster, new, tmp_path):
    with Redis(tmp_path) as master, replica_of(master, tmp_path) as replica:
        master.client.set("key", 1)
        wait_until(replica.client.dbsize, PATIENCE_SECONDS)
        with in_step(replica.url, cluster) as process:
            process.send_signal(signal.SIGSTOP)  # so that it does not see the link down
            master.kill()
            (tmp_path / "dump.rdb").unlink(missing_ok=True)
            master.start()
            master.client.config_set("repl-diskless-sync-delay", 0)
            wait_until(lambda: not replica.client.dbsize(), PATIENCE_SECONDS)
            process.send_signal(signal.SIGCONT)
            assert ending(process)[0] == 1
    assert new.keys() == [b"key"]


def test_following_stops_when_the_master_becomes_a_replica(cluster, new, tmp_path):
    with Redis(tmp_path) as master, replica_of(master, tmp_path):
        master.client.set("key", 1)
        with in_step(master.url, cluster) as process:
            master.client.execute_command("FAILOVER")
            status, said = ending(process)
    assert (status, new.keys()) == (1, [b"key"])
    assert "is no longer the master" in said


def test_a_cluster_of_one_shard_is_named_by_its_address(cluster):
    with closing(Source(Login.of(f"redis://{cluster.servers[0]}"), PATIENCE_SECONDS)) as source:
        assert source.name == cluster.servers[0]


def test_a_sentinel_is_not_taken_for_an_empty_server(cluster, tmp_path):
    (tmp_path / "sentinel.conf").touch()
    sentinel = Redis(tmp_path)
    sentinel.command = [sentinel.command[0], tmp_path / "sentinel.conf", "--sentinel", *sentinel.command[1:5]]
    with sentinel:
        status, said = run(sentinel.url, cluster.servers[0])
    assert (status, "is a Sentinel" in said) == (1, True)


def test_all_shards_of_a_cluster_are_followed_until_slots_move(cluster, new, tmp_path):
    with redis_cluster(tmp_path) as masters, redis_py.RedisCluster("127.0.0.1", masters[0].port) as old:
        for number in range(100):
            old.set(f"early {number}", number)
        with in_step(masters[1].url, cluster) as process:
            for number in range(50):
                old.delete(f"early {number}")
                old.rpush(f"late {number}", number)
            process.send_signal(signal.SIGINT)
            status, said = ending(process)
        assert (status, "All 100 keys are the same in the 3 shards" in said) == (0, True)
        assert contents(port_of(new)) == contents(*[master.port for master in masters])
        receiver = masters[1].client.execute_command("CLUSTER", "MYID")
        masters[0].client.execute_command("CLUSTER", "SETSLOT", 7, "MIGRATING", receiver)
        status, said = run(masters[2].url, cluster.servers[0], "--continue")
        assert (status, "slots are moving" in said) == (1, True)
        masters[0].kill()
        status, said = run(masters[2].url, cluster.servers[0], "--continue")
        assert (status, f"no server answers at 127.0.0.1:{masters[0].port}" in said) == (1, True)
    assert new.dbsize() == 100


# --------------------------------------------------------------------- logins


def test_each_side_has_its_own_password(tmp_path):
    (tmp_path / "theirs").write_text("their secret\r\n")
    (tmp_path / "theirs").chmod(0o600)
    ours = {"BALSADB_PASSWORD": "our long secret word"}
    with LocalCluster(nodes=1, password=ours["BALSADB_PASSWORD"]) as cluster, Redis(tmp_path) as source:
        source.client.config_set("requirepass", "their secret")
        ends = source.url, cluster.servers[0]
        status, said = run(*ends, **ours)
        assert (status, f"the source at 127.0.0.1:{source.port} refuses the login" in said) == (1, True)
        assert "BALSADB_PASSWORD" not in said
        status, said = run(*ends, BALSADB_SOURCE_PASSWORD="their secret")
        assert (status, "BalsaDB refuses the login" in said, "BALSADB_PASSWORD" in said) == (1, True, True)
        assert run(*ends, "--source-password-file", tmp_path / "theirs", **ours)[0] == 0


def test_each_side_has_its_own_tls(cluster, new, certificates, tmp_path):
    source = Redis(tmp_path)
    files = {name: certificates / name for name in ("ca.pem", "client.pem", "client.key")}
    source.command += ["--tls-port", source.second_port, "--tls-ca-cert-file", files["ca.pem"]]
    source.command += [
        "--tls-cert-file",
        certificates / "server.pem",
        "--tls-key-file",
        certificates / "server.key",
    ]
    address = f"127.0.0.1:{source.second_port}"
    ours = ["--tls-ca", files["ca.pem"], "--tls-cert", files["client.pem"], "--tls-key", files["client.key"]]
    theirs = [str(word).replace("--tls", "--source-tls") for word in ours]
    secured = LocalCluster(nodes=1, tls=client_tls(certificates), settings=server_settings(certificates))
    with source, secured:
        source.client.set("key", 1)
        plain, tls = cluster.servers[0], secured.servers[0]
        for url, servers, flags, complaint in (
            (f"rediss://{address}", plain, theirs, ""),
            (source.url, tls, ours, ""),
            (address, tls, ours, ""),
            (address, plain, [], f"the source at {address} speaks TLS"),
            (f"rediss://{address}", plain, [], "look at --source-tls-ca"),
            (f"rediss://{address}", plain, theirs[:2], "--source-tls-cert"),
            (source.url, tls, [], "BalsaDB can't be reached"),
            (f"rediss://{address}", plain, ours, "BalsaDB can't be reached"),
        ):
            status, said = run(url, servers, "--continue", *flags)
            assert (status, complaint in said) == (1 if complaint else 0, True), said
