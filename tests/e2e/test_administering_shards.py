"""Administrative commands and memory limits. Database 1 is spread over four shards, and 2 is in `jobs`."""

from __future__ import annotations

import json
from contextlib import ExitStack, contextmanager

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.cli.shard.family import find_shards
from balsadb.cli.shard.limit import Limit
from balsadb.cli.shard.spread import Spread
from balsadb.client.protocol.administration import changes_shard
from balsadb.client.tools.contact import Contact
from balsadb.errors import CommandError
from balsadb.server.clients.commands import config
from balsadb.testing import LocalCluster
from e2e.shard_tools import split
from e2e.test_shards import plain
from local_proxy import local_proxy
from spreads import await_sweeps

pytestmark = pytest.mark.extra

MB = 2**20
SPREAD = "shard spread b c d --database 1 --divide"


def status_of(line: str, cluster: LocalCluster) -> int:
    words = line.split()
    at = 1 + (words[0] == "shard")
    try:
        with sentences():
            app([*words[:at], "--servers", ",".join(cluster.servers), *words[at:]])
    except SystemExit as exit:
        return exit.code or 0
    return 0


@pytest.fixture
def run(capsysbinary):
    """Return the exit status and all output of a command."""

    def run(line: str, cluster: LocalCluster):
        capsysbinary.readouterr()
        return status_of(line, cluster), b"".join(capsysbinary.readouterr()).decode()

    return run


@pytest.fixture(scope="module")
def started():
    with LocalCluster(1) as home:
        for name in "b", "c", "d", "jobs":
            home.start_shard(name, 1)
        assert status_of(SPREAD, home) == 0
        split(home, "jobs", 2)
        await_sweeps(home, 5)
        yield {"home": home, **home.shards}


@pytest.fixture
def shards(started):
    yield started
    for one in started.values():
        with plain(one.servers[0], 0) as client:
            client.config_set("maxmemory", 0, "maxmemory-db1", 0, "maxmemory-db2", 0)


def limits(shards, setting="maxmemory") -> dict[str, float]:
    """Return the limits that are set, in megabytes."""
    found = {}
    for name, one in shards.items():
        with plain(one.servers[0], 0) as client:
            found[name] = int(client.config_get(setting)[setting]) / MB
    return {name: limit for name, limit in found.items() if limit}


@contextmanager
def down(cluster: LocalCluster):
    cluster.kill()
    try:
        yield
    finally:
        cluster.start()
        cluster.wait_ready()


def test_clients_know_all_settings_that_have_an_effect():
    names = {*config._LIVE, *config._REPLICATED}
    free = {name for name in names if not changes_shard([b"CONFIG", b"SET", name, b"1"])}
    assert free == {b"notify-keyspace-events"}


def test_three_names_make_four_equal_parts_and_can_be_repeated(shards, run):
    status, out = run(SPREAD, shards["d"])
    parts = "home 0-4095, c 4096-8191, b 8192-12287, d 12288-16383"
    assert (status, out.splitlines()[-1]) == (0, f"database 1 is in 4 equal parts: {parts}")
    assert run("shard spread e e --database 1", shards["home"])[0] == 2
    assert run("shard spread jobs e --database 1", shards["home"])[0] == 2


@pytest.mark.parametrize(
    ("at", "flags", "changed"),
    [
        ("jobs", "", "jobs"),
        ("b", "", "b"),
        ("b", "--db 1", "b"),
        ("home", "", "home"),
        ("home", "--db 2", "jobs"),
        ("home", "--shard d", "d"),
        ("home", "--db 1", None),
        ("jobs", "--db 1", None),
        ("jobs", "--db 0", None),
        ("home", "--shard typo", None),
    ],
)
def test_the_shell_changes_the_shard_that_was_meant_or_none(shards, run, at, flags, changed):
    status, _ = run(f"shell -e {flags} CONFIG SET maxmemory 9mb", shards[at])
    assert (status, limits(shards)) == ((0, {changed: 9}) if changed else (1, {}))


def test_the_shell_reads_the_given_shard_and_flushes_no_other(shards, run):
    assert "\nshard:b\r" in run("shell INFO server", shards["b"])[1]
    assert f"laddr={shards['b'].servers[0]}" in run("shell CLIENT LIST", shards["b"])[1]
    assert "only a part of database 1" in run("shell CONFIG GET maxmemory-db1", shards["b"])[1]
    run("put order 1", shards["home"])
    assert run("shell -e FLUSHDB", shards["jobs"])[0] == 1
    assert run("shell -e --shard jobs FLUSHDB", shards["home"])[0] == 1
    assert run("shell -e --db 2 FLUSHDB", shards["jobs"])[0] == 0
    assert run("get order", shards["home"]) == (0, "1\n")


@pytest.mark.parametrize("kind", ["clerk", "library", "transaction", "proxy"])
def test_clients_refuse_what_would_reach_another_shard(shards, kind):
    server = shards["jobs"].servers[0]

    def send(database, line):
        if kind == "clerk":
            with BlockingClerk(server, db=database, timeout=60) as clerk:
                return clerk.execute(*line.split())
        url = f"balsadb://{server}/{database}"
        with (
            plain(f"127.0.0.1:{proxy.port}", database) if proxy else balsadb.redis.Redis.from_url(url) as one
        ):
            return one.pipeline(transaction=kind == "transaction").execute_command(*line.split()).execute()

    with ExitStack() as stack:
        proxy = kind == "proxy" and stack.enter_context(local_proxy([server]))
        for database, line in [
            (0, "CONFIG SET maxmemory 1mb"),
            (0, "config resetstat"),
            (0, "SCRIPT FLUSH"),
            (0, "RAFT SNAPSHOT" if kind == "clerk" else "CLIENT PAUSE 1"),
            (1, "CONFIG SET maxmemory 1mb"),
            (2, "CONFIG SET maxmemory-db1 1mb"),
            (3, "CONFIG SET maxmemory-db2 1mb"),
        ]:
            with pytest.raises((CommandError, redis.ResponseError), match=r"balsadb sh.*nothing was done"):
                send(database, line)
        for database in range(3):
            for line in "CONFIG SET notify-keyspace-events Ex", "CONFIG GET maxmemory-policy", "INFO server":
                assert send(database, line)
        assert send(1, "CONFIG GET maxmemory-db1")
        send(2, "CONFIG SET maxmemory 9mb")
    assert limits(shards) == {"jobs": 9}
    assert limits(shards, "maxmemory-db1") == limits(shards, "maxmemory-db2") == {}


def test_a_client_with_an_address_of_home_may_change_it(shards, caplog):
    with BlockingClerk(shards["jobs"].servers, timeout=60) as clerk:
        clerk.execute("CONFIG", "GET", "maxmemory")
    assert "goes to another shard" in caplog.text
    home = shards["home"].servers[0].replace("127.0.0.1", "localhost")
    with BlockingClerk([*shards["jobs"].servers, home], timeout=60) as clerk:
        clerk.execute("CONFIG", "SET", "maxmemory", "9mb")
    assert limits(shards) == {"home": 9}


def test_a_limit_is_shared_and_lowering_it_never_raises_it_silently(shards, run):
    home = shards["home"]
    assert run("shard limit --database 1 --maxmemory 400mb --policy allkeys-lru", shards["jobs"])[0] == 0
    assert "shard limit" in run("shell CONFIG SET maxmemory-db1 200mb", home)[1]
    assert limits(shards, "maxmemory-db1") == dict.fromkeys(["home", *"bcd"], 100)
    with plain(home.servers[0], 0) as client:
        client.config_set("maxmemory-db1", "200mb")
    out = run("shard limit --database 1", home)[1]
    assert "a limit of 500mb, and the policy allkeys-lru\nthe limits are not in proportion" in out
    assert "slots: home 200mb, c 100mb" in run("doctor --timeout 30", home)[1]
    assert (
        json.loads(run("shard limit --database 1 --maxmemory 200mb --json", home)[1])["maxmemory"] == 200 * MB
    )
    assert "memory limits" not in run("doctor --timeout 30", home)[1]
    assert run("shard limit --database 1 --maxmemory much", home)[0] == 2
    assert limits(shards, "maxmemory-db1") == dict.fromkeys(["home", *"bcd"], 50)


def test_a_limit_needs_all_shards_of_its_database_and_no_others(shards, run, monkeypatch):
    home = shards["home"]
    write = Limit._write
    with ExitStack() as stack:

        def fail_and_write(limit, share):
            if shards["d"].running:
                stack.enter_context(down(shards["d"]))
            write(limit, share)

        monkeypatch.setattr(Limit, "_write", fail_and_write)
        status, out = run("shard limit --database 1 --maxmemory 40mb --timeout 0.1", home)
        assert (status, "may be missing in d," in out) == (1, True)
        status, out = run("shard limit --database 1 --maxmemory 80mb --timeout 0.1", home)
        assert (status, "nothing was changed" in out) == (1, True)
        assert run("shard limit --database 1 --timeout 0.1", home)[0] == 1
        assert run("shard limit --database 2 --maxmemory 7mb", home)[0] == 0
    assert limits(shards, "maxmemory-db1") == dict.fromkeys(["home", *"bc"], 10)
    assert limits(shards, "maxmemory-db2") == {"jobs": 7}


@pytest.mark.long
def test_a_limit_is_right_without_shards_and_during_a_sweep(run):
    with LocalCluster(1) as home:
        assert "a limit of 1gb" in run("shard limit --database 1 --maxmemory 1gb", home)[1]
        with plain(home.servers[0], 1) as client:
            for batch in range(20):
                client.mset({f"{batch}:{number}": "" for number in range(10_000)})
        both = {"home": home, "b": home.start_shard("b", 1)}
        assert run("shard spread b --database 1 --force", home)[0] == 0
        status, out = run("shard limit --database 1 --maxmemory 400mb", home)
        assert (status, "a limit of 400mb" in out, "still being deleted" in out) == (0, True, True)
        await_sweeps(home, 2)
        assert limits(both, "maxmemory-db1") == {"home": 200, "b": 200}


@pytest.mark.long
def test_a_spread_is_foretold_and_succeeds_only_once_home_knows_all_shards(run, monkeypatch):
    with LocalCluster(1) as home:
        b, _, d = new = [home.start_shard(name, 1) for name in "bcd"]
        for one in new:
            one.wait_ready()
        assert "wait for a split" in run("shell CONFIG SET maxmemory 1mb", b)[1]
        assert "12288-16383 would move from b to d" in run(f"{SPREAD} --dry-run", home)[1]
        assert run("shard spread b typo --database 1 --timeout 0.5", home)[0] == 1
        assert len(find_shards(Contact(home.servers[0]), 30)) == 1
        ask_for_fence = Spread._ask_for_fence
        with ExitStack() as stack:

            def fail_and_ask(spread, parent):
                if spread.name == "d" and home.running:
                    stack.enter_context(down(home))
                ask_for_fence(spread, parent)

            monkeypatch.setattr(Spread, "_ask_for_fence", fail_and_ask)
            status, out = run(f"{SPREAD} --timeout 15", home)
            assert (status, "d serves, but the shard home is down" in out) == (1, True)
            assert "\nshard:d\r" in run("shell INFO server", d)[1]
        assert "in 4 equal parts" in run(SPREAD, home)[1]
        assert find_shards(Contact(home.servers[0]), 30)[0].map.named("d")
