"""What a node learns about the other members for its dashboard, from members that the test plays."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import INDEX_GAP, Shard, ShardMap
from balsadb.raft.types import Configuration, Member
from balsadb.resp.decode import ReplyParser
from balsadb.resp.encode import encode_reply
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.status import survey as survey_module
from balsadb.server.status.history import Sample, Samples
from balsadb.server.status.report import Figures, Report
from balsadb.server.status.survey import Survey, client_ports, dashboard_url
from kit.waiting import until

NOW_MS = 5_000_000
STATUS = {"id": 2, "cluster_id": "ab", "role": "leader", "term": 1, "boot": 1, "time_ms": 1000, "commands": 0}
STATUS |= dict.fromkeys(("last_index", "durable_index", "commit_index", "applied_index"), 7)


@contextlib.asynccontextmanager
async def surveyed(answer, passwords=(), connected=(2,), shard=None):
    """Survey member 2, or a node of `shard`, which replies `answer(words)`. Yields survey and commands."""
    asked = []

    async def serve(reader, writer):
        parser = ReplyParser()
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(4096):
                for words in parser.feed(data):
                    asked.append(words)
                    writer.write(b"+OK\r\n" if words[0] == b"CLIENT" else answer(words))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        member = Member(2, "127.0.0.1:1", f"127.0.0.1:{server.sockets[0].getsockname()[1]}")
        configuration = Configuration(voters=(1, 2), members=(member,), cluster_id=b"\xab")
        shards = ShardMap()
        if shard is not None:
            configuration = Configuration(voters=(1,))
            shards = ShardMap(
                shards=(Shard("home", 0, (0, 1)), replace(shard, servers=(member.client_address,)))
            )
        view = SimpleNamespace(id=1, shards=SimpleNamespace(map=shards))
        parts = SimpleNamespace(
            replica=SimpleNamespace(configuration=configuration, view=view),
            peers=SimpleNamespace(connected=frozenset(connected)),
            clock=SimpleNamespace(wall_ms=lambda: NOW_MS),
        )
        survey = Survey(SimpleNamespace(parts=parts), "127.0.0.1:1", ClientPorts(lambda: passwords))
        survey.follow()
        try:
            yield survey, asked
        finally:
            survey.stop()
            await asyncio.sleep(0.01)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(survey_module, "PERIOD_SECONDS", 0.002)


def report(numbers, **changes) -> bytes:
    seconds = [Sample(number, number * 100, number, None, None, None) for number in numbers]
    text = msgspec.json.encode(Report(Figures(**STATUS | changes), Samples(seconds, [])))
    return encode_reply(b"# Dashboard\r\nreport:%b\r\n" % text, False)


def test_samples_are_taken_once_each_and_moved_to_this_clock():
    async def run():
        async with surveyed(lambda words: report([1, 2, 3] if b"history" in words else [3, 4])) as (
            survey,
            asked,
        ):
            await until(lambda: len(asked) > 4, 10)
            seconds = survey.samples(whole=True)[2].seconds
            assert [one.time_ms - NOW_MS for one in seconds] == [-900, -800, -700, -600]
            survey.stop()
            survey.follow()
            await until(lambda: survey.histories == 2, 10)
            rates = [one.commands_per_second for one in survey.samples(whole=True)[2].seconds]
            assert rates in ([1, 2, 3], [1, 2, 3, 4])

    asyncio.run(run())


def test_a_member_that_has_no_cluster_id_yet_is_not_taken_for_another_server():
    async def run():
        async with surveyed(lambda _: report([1], cluster_id="")) as (survey, _):
            await until(lambda: survey.facts()[2]["problem"] or survey.facts()[2]["age_ms"] is not None, 10)
            assert survey.facts()[2]["problem"] == ""

    asyncio.run(run())


@pytest.mark.parametrize(
    "answer", [report([1], id=3), report([1], cluster_id="cd"), b"$3\r\na:[\r\n", b"?\r\n"]
)
def test_the_figures_of_another_server_are_not_taken(answer):
    async def run():
        async with surveyed(lambda _: answer) as (survey, _):
            await until(lambda: survey.facts()[2]["problem"], 10)
            assert survey.facts()[2]["problem"].endswith("does not answer as this member")
            assert survey.facts()[2]["age_ms"] is None

    asyncio.run(run())


@pytest.mark.parametrize("connected", [(2,), ()])
def test_the_password_goes_only_to_a_connected_peer_and_is_not_tried_again_at_once(connected):
    passwords = (b"a password",)

    async def run():
        async with surveyed(lambda _: b"-ERR not 'a password'\r\n", passwords, connected) as (survey, asked):
            await until(lambda: survey.facts()[2]["problem"] or not connected, 10)
            survey.stop()
            survey.follow()  # as when the page is reloaded
            await asyncio.sleep(0.05)
            assert asked == [[b"AUTH", b"a password"]] * len(connected)
            assert "a password" not in survey.facts()[2]["problem"]

    asyncio.run(run())


CACHE = Shard("cache", 5, (1,))


def health_of(shard, answer):
    async def run():
        async with surveyed(answer, shard=shard) as (survey, _):
            await until(lambda: "cache" in survey.health({}, Samples([], [])), 10)
            assert survey.facts() == survey.samples(whole=True) == {}
            return survey.health({}, Samples([], []))["cache"]

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("shard", "figures", "problems", "rate"),
    [
        (CACHE, {}, [], 4),
        (CACHE, {"unready": "no leader"}, ["can't serve"], 4),
        (CACHE, {"shard": "home"}, ["does not answer as this member"], None),
        (replace(CACHE, restarted=INDEX_GAP), {}, ["has the data from before it was abandoned"], None),
        (replace(CACHE, restarted=INDEX_GAP), {"applied_index": INDEX_GAP}, [], 4),
    ],
)
def test_the_health_of_another_shard(shard, figures, problems, rate):
    health = health_of(shard, lambda _: report([3, 4], **{"shard": "cache"} | figures))
    assert [one.partition(" ")[2] for one in health["problems"]] == problems
    assert (health["ready"], health["nodes"][0]["rate"]) == (1 - len(problems), rate)


def test_a_member_that_advertises_a_published_port_is_looked_for_in_its_container():
    assert client_ports(Member(2, "db2:8001", "127.0.0.1:7002"), 7001)[0] == ("db2", 7001)
    assert client_ports(Member(2, "127.0.0.1:8002", "127.0.0.1:7002"), 7001) == [("127.0.0.1", 7002)]
    assert client_ports(Member(2, "inner:8001", "db2:7002"), 7001) == [("db2", 7002)]


@pytest.mark.parametrize(
    ("http", "client", "tls", "url"),
    [
        ("0.0.0.0:9001", "db2:7001", True, "https://db2:9001/"),
        ("[::]:9001", "[2001:db8::2]:7001", False, "http://[2001:db8::2]:9001/"),
        ("admin2:80", "db2:7001", False, "http://admin2:80/"),
        ("0.0.0.0:9001", "127.0.0.1:7002", False, "http://127.0.0.1:9002/"),
        ("127.0.0.1:9001", "127.0.0.1:7001", True, "http://127.0.0.1:9001/"),
        ("127.0.0.1:9001", "db2:7001", False, ""),
        ("", "db2:7001", False, ""),
    ],
)
def test_the_address_of_a_members_dashboard(http, client, tls, url):
    assert dashboard_url(http, client, 7001, tls) == url
