"""A lone read goes to the leader and a follower at once, and counts only if they agree (rule R10)."""

from __future__ import annotations

import pytest

from balsadb.client.core.call import ClerkOptions, Close, Connect, Send
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.cluster.follower_use import REFUSALS_MAX, USERS_MAX
from balsadb.client.core.router import Router
from balsadb.client.core.shard.followers import (
    ATTEMPTS_MAX,
    CONNECT_SECONDS,
    IDLE_SECONDS,
    LATE_READS_MAX,
    WAIT_SECONDS,
)
from balsadb.client.protocol.encoding import Kind, command, encode
from balsadb.client.protocol.handshake import ASK_FOR_TAG, ASK_FOR_TERM
from balsadb.resp.encode import encode_reply
from client.core.test_core import Highest

GET = command(Kind.READ, "GET", "k")
THREE = [[b"c/7", b"2", b"b:1"], [b"c/7", b"3", b"c:1"]]
FIVE = [[b"c/7", b"2,3", b"b:1,c:1"]]
IDS = {"b": 2, "c": 3}


class Scene:
    """A client of the leader `a`, whose nodes say what the test tells them to."""

    def __init__(self, offers=THREE, cluster=None, **options):
        options = ClerkOptions(heartbeat_timeout=None, lone_reads_min=2, leader_interval=1e6, **options)
        self.core = Router([("a", 1)], options, Highest(), cluster=cluster)
        self.now = 1.0
        self.offers = offers
        self.open = {}
        self.sent = {}
        for _ in range(3):
            self.read()
            self.reply("a", b"+old\r\n")
            for host in self.open.keys() - {"a"}:
                if self.sent.pop(host, None):
                    self.agree(host)

    def act(self):
        while actions := self.core.actions(self.now):
            for action in actions:
                self._perform(action)

    def _perform(self, action):
        host = next((host for host, number in self.open.items() if number == action.number), None)
        match action:
            case Connect(number, (host, _)):
                self.open[host] = number
                self.core.connected(number, self.now)
            case Close():
                del self.open[host]
            case Send(number, data):
                if data.startswith(ASK_FOR_TAG):
                    hello = [b"tag", [], 0, [b"c", b"home@0", []], [b"c", [], 0], self.offers]
                    self.core.received(number, encode_reply(hello, False), self.now)
                self.sent[host] = data.removeprefix(ASK_FOR_TAG)

    def read(self, what=GET, ordered=False):
        self.sent.clear()
        call = self.core.submit(what, self.now + 1000, ordered=ordered)
        self.act()
        return call

    def reply(self, host, data):
        self.core.received(self.open[host], data, self.now)
        self.act()

    def agree(self, host, load=b"idle"):
        self.reply(host, b"+c/7 %d %b\r\n" % (IDS[host], load))

    def wait(self, seconds):
        self.now += seconds
        self.core.tick(self.now)
        self.act()

    def reads_plainly(self):
        call = self.read()
        is_plain = self.sent["a"] == GET.encoded()
        self.reply("a", b":0\r\n")
        return is_plain and call.done


@pytest.mark.parametrize("is_leader_first", [False, True])
def test_a_read_needs_the_leader_and_all_its_followers(is_leader_first):
    scene = Scene(FIVE)
    call = scene.read()
    assert scene.sent == {
        "a": encode("CLERK", "READ", "c/7", "2,3", "GET", "k"),
        "b": ASK_FOR_TERM,
        "c": ASK_FOR_TERM,
    }
    scene.sent.clear()
    steps = [lambda: scene.reply("a", b":1\r\n"), lambda: scene.agree("b"), lambda: scene.agree("c")]
    for step in steps if is_leader_first else steps[::-1]:
        assert not call.done
        step()
    assert (call.reply, scene.core.finished()[-1], scene.sent) == (1, call, {})


DISAGREEMENTS = {
    "a later term": lambda scene: scene.reply("b", b"+c/8 2 idle\r\n"),
    "another cluster": lambda scene: scene.reply("b", b"+restored/7 2 idle\r\n"),
    "another node": lambda scene: scene.reply("b", b"+c/7 1 idle\r\n"),
    "a node of 0.7.0": lambda scene: scene.reply("b", b"-ERR unknown subcommand\r\n"),
    "two answers": lambda scene: scene.reply("b", b"+c/7 2 idle\r\n" * 2),
    "nonsense": lambda scene: scene.reply("b", b"HTTP/1.1 400\r\n"),
    "a lost connection": lambda scene: (scene.core.lost(scene.open.pop("b"), "", scene.now), scene.act()),
    "silence": lambda scene: scene.wait(scene.core.wake_at() - scene.now),
}


@pytest.mark.parametrize("disagree", DISAGREEMENTS.values(), ids=DISAGREEMENTS)
def test_otherwise_the_leader_confirms_it_and_the_next_follower_is_tried_later(disagree):
    scene = Scene()
    call, began = scene.read(), scene.now
    scene.reply("a", b"+stale\r\n")
    disagree(scene)
    assert (call.done, scene.sent["a"], list(scene.open)) == (False, GET.encoded(), ["a"])
    assert scene.now <= began + WAIT_SECONDS
    scene.reply("a", b":2\r\n")
    assert call.reply == 2
    assert scene.reads_plainly()
    assert list(scene.open) == ["a"]
    scene.wait(2)
    for _ in range(2):  # the first one asks for a new offer
        assert scene.reads_plainly()
    assert list(scene.open) == ["a", "c"]


def test_an_error_is_left_to_a_plain_read():
    scene = Scene()
    call = scene.read()
    scene.agree("b")
    scene.reply("a", b"-WRONGTYPE stale\r\n")
    assert (call.done, scene.sent["a"]) == (False, GET.encoded())


def test_the_answer_for_an_abandoned_read_confirms_no_other():
    scene = Scene()
    scene.core.abandon(scene.read())
    scene.reply("a", b":1\r\n")
    assert scene.reads_plainly()
    scene.wait(2 * CONNECT_SECONDS)
    assert scene.reads_plainly()
    assert list(scene.open) == ["a"]


def test_an_ordered_read_is_not_overtaken():
    scene = Scene()
    scene.read(ordered=True)
    scene.read(ordered=True)
    scene.reply("a", b":1\r\n")
    assert not scene.sent
    scene.reply("b", b"+c/8 2 idle\r\n")
    assert scene.sent == {"a": 2 * GET.encoded()}


def test_a_read_beside_another_shares_the_leaders_round():
    scene = Scene()
    scene.core.submit(GET, 1000)
    scene.read()
    assert scene.sent == {"a": 2 * GET.encoded()}


@pytest.mark.parametrize("words", ["FT.CURSOR READ index 1", "INFO", "PING"])
def test_what_is_no_repeatable_read_of_data_goes_as_it_is(words):
    scene = Scene()
    scene.read(command(Kind.READ, *words.split()))
    assert scene.sent == {"a": encode(*words.split())}


def test_a_busy_follower_confirms_the_read_and_is_then_spared():
    scene = Scene()
    call = scene.read()
    scene.agree("b", b"busy")
    scene.reply("a", b":1\r\n")
    assert call.reply == 1
    assert scene.reads_plainly()


def test_a_slow_follower_is_asked_rarely_and_then_left():
    scene = Scene()
    for _ in range(LATE_READS_MAX):
        call = scene.read()
        scene.reply("a", b":1\r\n")
        scene.wait(0.01)
        scene.agree("b")
        assert call.done
        scene.wait(0.1)
        assert scene.reads_plainly()
        scene.wait(0.2)
    assert scene.reads_plainly()
    assert list(scene.open) == ["a"]


def test_few_clients_of_a_process_connect_to_followers():
    cluster = ClusterMap()
    scenes = [Scene(cluster=cluster) for _ in range(3 * USERS_MAX)]
    assert sum(len(scene.open) for scene in scenes) == len(scenes) + USERS_MAX
    scenes[0].core.close()
    scenes[0].act()
    assert not scenes[0].open
    assert len(Scene(cluster=cluster).open) == 2


def test_none_asks_them_while_many_more_read_too():
    cluster = ClusterMap()
    scenes = [Scene(cluster=cluster) for _ in range(USERS_MAX + REFUSALS_MAX + 1)]
    assert scenes[0].reads_plainly()
    scenes[0].wait(2)
    assert not scenes[0].reads_plainly()


def test_nor_do_more_once_those_are_idle_until_they_have_closed_their_connections():
    cluster = ClusterMap()
    scenes = [Scene(cluster=cluster) for _ in range(USERS_MAX)]
    late = Scene(cluster=cluster)
    late.wait(2 * IDLE_SECONDS)
    assert late.reads_plainly()
    assert list(late.open) == ["a"]
    scenes[0].wait(scenes[0].core.wake_at() - scenes[0].now)
    late.wait(2)
    assert late.reads_plainly()
    assert (list(scenes[0].open), list(late.open)) == (["a"], ["a", "b"])


def test_a_new_client_learns_of_a_failure_from_the_others():
    cluster = ClusterMap()
    first = Scene(cluster=cluster)
    first.read()
    first.reply("b", b"-ERR no\r\n")
    second = Scene(cluster=cluster)
    assert list(second.open) == ["a"]
    second.wait(2)
    for _ in range(3):
        assert second.reads_plainly()
    assert list(second.open) == ["a", "c"]


def test_followers_that_never_answer_are_tried_only_a_few_times():
    scene = Scene()
    attempts = 0
    for _ in range(100):
        for host in scene.open.keys() - {"a"}:
            scene.reply(host, b"-WRONGPASS\r\n")
        scene.wait(10)
        assert scene.reads_plainly()
        attempts += len(scene.open) - 1
    assert attempts == ATTEMPTS_MAX


def test_followers_are_left_before_a_new_leader_is_sought():
    scene = Scene()
    scene.core.lost(scene.open.pop("a"), "", scene.now)
    scene.core.submit(GET, 1000)
    assert scene.core.actions(scene.now)[0] == Close(scene.open["b"])


@pytest.mark.parametrize("settings", [{"offers": []}, {"discover": False}])
def test_no_follower_is_asked_without_an_offer_or_discovery(settings):
    scene = Scene(**settings)
    assert scene.reads_plainly()
    assert list(scene.open) == ["a"]
