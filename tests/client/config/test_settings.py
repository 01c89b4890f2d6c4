"""What a Clerk is told: addresses and URLs, times, TLS, and the sentences about what is none of these."""

import copy
import pickle
import ssl
import subprocess
import sys

import pytest

import balsadb
from balsadb import BlockingClerk, Clerk, ClerkOptions, Tls, UsageError
from balsadb.client.config.resolution import Target, find_target

BOTH = pytest.mark.parametrize("kind", [BlockingClerk, Clerk])


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    for name in ("SERVERS", "TLS_CA", "TLS_CERT", "TLS_KEY"):
        monkeypatch.delenv(f"BALSADB_{name}", raising=False)


@pytest.mark.parametrize(
    ("servers", "target"),
    [
        ("a:1, b:2-3", Target([("a", 1), ("b", 2), ("b", 3)])),
        (("a:1", "", "a:1"), Target([("a", 1)])),
        ("redis://127.0.0.1:7001/0", Target([("127.0.0.1", 7001)])),
        ("REDIS://a:1,b:2-3/", Target([("a", 1), ("b", 2), ("b", 3)])),
        ("redis://a", Target([("a", 6379)])),
        ("redis://[::1],[::2]:7001?db=0", Target([("::1", 6379), ("::2", 7001)])),
        ("redis://u:p%40%3a@a:1/0", Target([("a", 1)], "u", "p@:")),
        ("redis://u:p@/:,?x@a:1/0?db=0", Target([("a", 1)], "u", "p@/:,?x")),
        ("redis://:p@a:1", Target([("a", 1)], None, "p")),
        ("rediss://a:1", Target([("a", 1)], tls=Tls())),
        ("redis://a:1/2", Target([("a", 1)], database=2)),
        ("redis://a:1?db=3", Target([("a", 1)], database=3)),
        ("redis://a:1/0?db=3", Target([("a", 1)], database=3)),
        ("redis://:p@a:1,redis://:p@b:2", Target([("a", 1), ("b", 2)], None, "p")),
        (["redis://:p@a:1", "redis://:p@b:2"], Target([("a", 1), ("b", 2)], None, "p")),
    ],
)
def test_servers_as_people_write_them(servers, target, monkeypatch):
    assert find_target(servers) == target
    if isinstance(servers, str):
        monkeypatch.setenv("BALSADB_SERVERS", servers)
        assert find_target(None) == target


@BOTH
@pytest.mark.parametrize(
    ("servers", "sentence"),
    [
        ([("127.0.0.1", 14001)], r"servers: \('127.0.0.1', 14001\) is not an address; .* '127.0.0.1:14001'"),
        (7001, "servers: 7001 is not an address; write it as a text"),
        (b"a:1", "servers: b'a:1' is not an address"),
        ([None], "servers: None is not an address"),
        ([], "no address given"),
        ("http://a:9001", "begins with redis:// .* not with http://"),
        ("redis://a:1/x", "'x' is not the number of a database"),
        ("redis://a:1?db=-1", "'-1' is not the number of a database"),
        ("redis://a:1/1,redis://b:1/2", "the same scheme, user and database"),
        ("redis://a:1?protocol=3", "no other options"),
        ("redis://a:x", "is not a port"),
        ("redis://alice@a:1", "a password is missing for the user 'alice'"),
        ("redis://:p@a:1,redis://:q@b:1", "the same scheme, user and database"),
        ("redis://a:1,rediss://b:1", "the same scheme, user and database"),
    ],
)
def test_what_is_no_server_gets_a_sentence(kind, servers, sentence):
    with pytest.raises(UsageError, match=sentence):
        kind(servers)


@pytest.mark.parametrize(
    "servers",
    ["secret@a:1", "u:secret@a:1", "http://:secret@a:1", "redis://:secret@a:b", "redis://:secret@a:1/x"],
)
def test_no_sentence_repeats_a_password(servers):
    with pytest.raises(UsageError) as refused:
        BlockingClerk(servers)
    assert "secret" not in str(refused.value)
    assert "secret" not in repr(find_target("redis://:secret@a:1"))


@BOTH
def test_tls_that_a_url_asks_for(kind, monkeypatch):
    assert kind("redis://a:1")._tls is None
    assert isinstance(kind("rediss://a:1")._tls(), ssl.SSLContext)
    own = ssl.create_default_context()
    assert kind("rediss://a:1", tls=own)._tls() is own
    with pytest.raises(UsageError, match="tls=False forbids it"):
        kind("rediss://a:1", tls=False)
    with pytest.raises(UsageError, match="neither Tls"):
        kind("a:1", tls="ca.pem")
    monkeypatch.setenv("BALSADB_TLS_CA", "/nowhere/ca.pem")
    with pytest.raises(UsageError, match="/nowhere/ca"):
        kind("rediss://a:1")


@BOTH
def test_times_to_wait(kind):
    clerk = kind(timeout=None)
    assert clerk.timeout is None
    clerk.timeout = 3
    assert clerk.timeout == 3
    for wrong in "5", True, -1, float("nan"):
        with pytest.raises(UsageError, match=r"timeout: .* is not a number of seconds"):
            kind(timeout=wrong)
        with pytest.raises(UsageError, match="timeout"):
            clerk.timeout = wrong


@BOTH
def test_the_number_of_a_database(kind):
    assert [kind("a:1")._database, kind("a:1", db=3)._database, kind("redis://a:1/2")._database] == [0, 3, 2]
    assert kind("redis://a:1/2", db=0)._database == 0
    for wrong in -1, "1", True, 1.0:
        with pytest.raises(UsageError, match=r"db: .* is not the number of a database"):
            kind("a:1", db=wrong)


@BOTH
def test_a_copy_is_another_clerk_with_the_same_settings(kind):
    clerk = kind(
        "rediss://u:p@a:1,[::1]:2",
        timeout=None,
        options=ClerkOptions(session_ttl=5),
        tls=Tls(),
        decode_responses=True,
        db=4,
    )
    for other in copy.copy(clerk), pickle.loads(pickle.dumps(clerk)):
        assert type(other) is kind
        assert other._core is not clerk._core
        for name in [
            "_addresses",
            "_credentials",
            "_options",
            "_patience",
            "_decodes",
            "_tls_setting",
            "_database",
        ]:
            assert getattr(other, name) == getattr(clerk, name)


def test_completion_shows_what_there_is_before_it_is_loaded():
    program = "import balsadb, balsadb.client; print(*dir(balsadb), *dir(balsadb.client))"
    shown = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert {*balsadb.__all__, *balsadb.client.__all__} <= set(shown.stdout.split())


def test_every_exception_of_a_client_can_be_imported_from_the_package():
    def below(kind):
        return {kind}.union(*map(below, kind.__subclasses__()))

    program = "import balsadb.client.aio, balsadb.client.blocking, balsadb.testing"
    exec(program)
    ours = {
        kind
        for kind in below(balsadb.ClientError) | {balsadb.UsageError, balsadb.testing.ClusterError}
        if kind.__module__ in ("balsadb.errors", "balsadb.testing")
    }
    assert len(ours) > 10
    assert all(getattr(balsadb, kind.__name__) is kind for kind in ours)
    assert {kind.__name__ for kind in ours} <= set(balsadb.__all__)
