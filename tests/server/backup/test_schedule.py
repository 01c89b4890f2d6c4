"""Whose turn it is to make a backup, and what a node says of its own."""

from __future__ import annotations

import asyncio
import errno
import json
import os
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

import s3_server
from balsadb.protocol.reply import ErrorReply
from balsadb.server.backup.schedule import PATIENCE_LOOKS, BackupSchedule, Report, read_report
from balsadb.server.backup.taking import Hung, Unavailable, run_process
from balsadb.storage.backup.listing import find_saved
from balsadb.storage.backup.saved import Outcome
from kit.waiting import until
from server.http.test_server import ask
from server.lone_node import lone_node, redis

HOUR = 3_600_000


class Place:
    """Node 2 of a cluster that node 1 leads, with a clock that tests set."""

    def __init__(self, newest_ms: int = 0, every_ms: int = HOUR) -> None:
        self.now_ms, self.wall = 10 * HOUR, 1_700_000_000_000
        self.leader, self.ready = 1, True
        self.others: list[Report] = []
        self.newest_ms, self.problem = newest_ms, ""
        self.hangs = False
        self.ran: list[str] = []
        clock = SimpleNamespace(monotonic_ms=lambda: self.now_ms, wall_ms=lambda: self.wall)
        self.schedule = BackupSchedule(self, clock, self.status, self.ask, "/backups", every_ms, 3)
        self.schedule._run = self.run

    def status(self):
        return SimpleNamespace(id=2, leader=self.leader, ready=self.ready, cluster_id="5f3a91bc" * 4)

    async def ask(self):
        return self.others

    @asynccontextmanager
    async def copy(self):
        yield SimpleNamespace(path="/copy")

    def login_at_shards(self):
        return None

    async def run(self, what, *words, stall_seconds, login):
        self.ran.append(what)
        self.stall_seconds = stall_seconds
        if self.hangs and what == "save":
            raise Hung("it hangs")
        if self.problem:
            raise Unavailable(self.problem)
        return Outcome(newest_ms=self.newest_ms) if what == "check" else Outcome(path="/x", length=7, index=9)

    def look(self, times: int = 1) -> int:
        """Look whether it is time; returns how many backups were made."""
        before = self.schedule.made

        async def run():
            for _ in range(times):
                try:
                    await self.schedule.look()
                except Unavailable as error:
                    self.schedule._note(str(error))

        asyncio.run(run())
        return self.schedule.made - before


def report(
    node: int, *, leads: bool = False, age_ms: int = -1, sound: bool = True, busy: bool = False
) -> Report:
    return Report(node, leads, age_ms, sound, busy)


def test_a_node_alone_makes_one_every_hour():
    place = Place()
    place.leader = 2
    assert place.look() == 1
    place.now_ms += HOUR - 1
    assert place.look(3) == 0
    place.now_ms += 1
    assert place.look() == 1


def test_backups_are_an_hour_apart_although_each_takes_some_time():
    place = Place()
    place.leader = 2
    began_ms = []
    while len(began_ms) < 2:
        if place.look():
            began_ms.append(place.now_ms)
            place.now_ms += 3_500
        place.now_ms += round(place.schedule.pause_seconds() * 1000)
    assert began_ms[1] - began_ms[0] == HOUR


def test_a_restart_makes_none_before_its_time():
    place = Place(newest_ms=1_700_000_000_000 - HOUR + 1_000)
    assert place.look() == 0
    place.now_ms += 1_000
    assert place.look() == 1


def test_a_backup_of_the_future_does_not_end_the_backups():
    assert Place(newest_ms=1_800_000_000_000).look() == 1


@pytest.mark.parametrize(
    ("others", "made"),
    [
        ([], 1),
        ([report(1, leads=True)], 1),  # a follower spares the leader
        ([report(3)], 1),
        ([report(1)], 0),
        ([report(1, sound=False)], 1),
        ([report(3, busy=True)], 0),
        ([report(3, age_ms=HOUR - 1)], 0),
        ([report(3, age_ms=HOUR)], 1),
    ],
)
def test_whose_turn_it_is(others, made):
    place = Place()
    place.others = others
    assert place.look() == made


def test_a_leader_leaves_it_to_a_follower_but_not_for_ever():
    place = Place()
    place.leader, place.others = 2, [report(3)]
    assert place.look(PATIENCE_LOOKS) == 0
    assert place.look() == 1


def test_a_problem_is_told_and_the_directory_tried_again():
    place = Place()
    place.problem = "/backups is no directory"
    assert place.look(3) == 0
    assert (place.schedule.problem, place.ran) == ("/backups is no directory", ["check"])
    place.problem = ""
    place.now_ms += HOUR
    assert place.look() == 1
    assert place.schedule.problem == ""


def test_a_node_whose_backup_hung_stands_back_and_knows_the_age_of_the_others():
    place = Place()
    place.hangs = True
    assert place.look(3) == 0
    assert (place.schedule.problem, place.schedule.busy, place.ran) == ("it hangs", False, ["check", "save"])
    place.others = [report(3, age_ms=5)]
    place.look()
    place.others, place.now_ms = [], place.now_ms + 10
    assert (place.schedule.age_ms, place.schedule.cluster_age_ms) == (-1, 15)
    place.hangs, place.now_ms = False, place.now_ms + HOUR
    assert place.look() == 1


def test_a_place_that_may_only_be_slow_gets_more_time():
    place = Place(every_ms=1_000)
    place.hangs = True
    limits = []
    for _ in range(7):
        place.look()
        limits.append(place.stall_seconds)
        place.now_ms += 1_000
    assert limits == [10, 20, 40, 80, 160, 300, 300]


def test_a_member_that_is_busy_for_ever_is_not_waited_for():
    place = Place()
    place.others = [report(3, busy=True)]
    assert place.look() == 0
    place.now_ms += HOUR - 1
    assert place.look() == 0
    place.now_ms += 1
    assert place.look() == 1


@pytest.mark.extra
@pytest.mark.slow
def test_a_process_that_hangs_on_a_file_is_ended(tmp_path):
    pipe = tmp_path / "20200101T000000Z-5f3a91bc-9.balsa"
    os.mkfifo(pipe)  # to open it waits for a writer
    with pytest.raises(Hung, match="made no progress and was ended"):
        asyncio.run(run_process("check", str(tmp_path), "5f3a91bc", "0", stall_seconds=2))
    with pytest.raises(OSError, match=os.strerror(errno.ENXIO)):  # there is no reader any more
        os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)


def test_nothing_is_made_of_a_node_that_is_behind():
    place = Place()
    place.ready = False
    assert place.look() == 0
    assert place.ran == []


def test_what_members_say_is_read():
    facts = {
        b"id": 3,
        b"role": b"leader",
        b"backups": b"on",
        b"backup_age_ms": 5,
        b"backup_problem": b"",
        b"ready": 1,
    }
    flat = [word for pair in facts.items() for word in pair]
    assert read_report(flat) == Report(3, True, 5, True, False)
    assert read_report([b"id", 3]) is None  # an older version
    assert read_report([b"id", 3, b"backups", b""]) is None
    assert read_report(OSError()) is None
    assert read_report(ErrorReply(b"NOPERM")) is None


@pytest.mark.slow
@pytest.mark.timeout(300)  # a backup runs at a low priority, so it waits for other tests
def test_a_node_puts_backups_into_a_bucket_and_says_why_it_can_not(tmp_path, monkeypatch):
    async def run(variables):
        # Two backups of one entry within a second would have the same name.
        settings = {"backup_dir": "s3://backups/here", "backup_every_ms": 1_500, "backup_keep": 1}
        async with lone_node(tmp_path / "data", **settings) as node, asyncio.timeout(240):
            schedule = node._introspection.backup_schedule
            await until(lambda: schedule.made >= 2)
            (saved,) = await asyncio.to_thread(find_saved, "s3://backups/here")
            assert saved.info is not None
            monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
            await until(lambda: schedule.problem)
            port = int(node.config.http_listen.rpartition(":")[2])
            reason = "s3://backups/here: Could not connect to the endpoint URL"
            assert f'balsadb_backup_problem{{reason="{reason}' in (await ask(port, "/metrics"))[1]
            assert node.unready() is None

    with s3_server.serving() as variables:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        asyncio.run(run(variables))


@pytest.mark.extra
@pytest.mark.slow
def test_a_node_puts_backups_into_its_directory(tmp_path, monkeypatch):
    (tmp_path / "backups").mkdir()

    async def run():
        settings = {"backup_dir": str(tmp_path / "backups"), "backup_every_ms": 1_000, "backup_keep": 2}
        async with lone_node(tmp_path / "data", **settings) as node, asyncio.timeout(240):
            schedule = node._introspection.backup_schedule
            port = int(node.config.http_listen.rpartition(":")[2])
            await until(lambda: schedule.made >= 3)
            names = sorted(name for name in os.listdir(tmp_path / "backups") if name.endswith(".balsa"))
            assert 2 <= len(names) <= 3
            status = json.loads((await ask(port, "/status"))[1])
            assert (status["backups"], status["backup_problem"]) != ("", None)
            assert 0 <= status["backup_age_ms"] < 60_000
            os.rename(tmp_path / "backups", tmp_path / "away")
            await until(lambda: schedule.problem)
            assert "no directory" in schedule.problem
            metrics = (await ask(port, "/metrics"))[1]
            assert f'balsadb_backup_problem{{reason="{schedule.problem}"}} 1.0' in metrics
            assert node.unready() is None

    asyncio.run(run())


@pytest.mark.extra
@pytest.mark.slow
def test_bgsave_writes_a_backup_or_reports_its_failure(tmp_path):
    (tmp_path / "backups").mkdir()

    async def run():
        async with lone_node(tmp_path / "data", backup_dir=str(tmp_path / "backups")) as node:
            schedule = node._introspection.backup_schedule
            for key in b"a", b"b":
                await until(lambda: not schedule.busy, 120)
                assert b"saving" in (await redis(node, b"SET %b 1" % key, b"BGSAVE SCHEDULE"))[1]
                assert schedule.busy
            await until(lambda: not schedule.busy, 120)
            newest = max(find_saved(str(tmp_path / "backups")), key=lambda saved: saved.info.index)
            assert newest.info.keys == 2
            os.rename(tmp_path / "backups", tmp_path / "away")
            await redis(node, b"BGSAVE")
            await until(lambda: not schedule.busy, 120)
            assert schedule.problem

    asyncio.run(run())
