"""A node that runs twice, from copies of its directory, is told by the names of its processes (rule W5)."""

from __future__ import annotations

import msgspec
import pytest

from balsadb.server.peers import admission
from balsadb.server.peers.copies import REMEMBERED_MS, Copies, Identification
from balsadb.wire.handshake import Hello, Refused, Welcome
from server.peers.test_admission import Server


def hello(boot: int, process: bytes) -> Hello:
    return Hello(1, b"", b"", 3, 1, b"store", boot, "", True, process=process)


def welcome(boot: int, process: bytes) -> Welcome:
    return Welcome(3, b"store", b"", "", True, boot=boot, process=process)


@pytest.fixture
def copies() -> Copies:
    copies = Copies()
    copies.reached(3, welcome(7, b"A"))
    return copies


@pytest.mark.parametrize("connected", [True, False])
@pytest.mark.parametrize(
    ("boot", "process", "identified"),
    [
        (7, b"A", Identification.NODE),
        (7, b"B", Identification.COPY),
        (6, b"B", Identification.COPY),
    ],
)
def test_a_start_that_is_not_newer_is_a_copy(copies, boot, process, identified, connected):
    if not connected:
        copies.left(3)
    assert copies.judge(hello(boot, process), 0) is identified
    assert copies.found(0) == ((3,) if identified is Identification.COPY else ())
    assert copies.found(REMEMBERED_MS) == ()


def test_a_newer_start_is_let_in_when_the_one_before_is_gone(copies):
    copies.left(3)
    assert copies.judge(hello(8, b"B"), 0) is Identification.NODE


def test_a_newer_start_is_let_in_when_another_call_reaches_it(copies):
    """The machine lost its power, and no node has noticed yet that the connection to it is dead."""
    assert copies.judge(hello(8, b"B"), 0) is Identification.UNSURE
    copies.left(3)
    copies.reached(3, welcome(8, b"B"))
    assert copies.judge(hello(8, b"B"), 0) is Identification.NODE
    assert copies.judge(hello(7, b"A"), 0) is Identification.COPY


def test_a_newer_start_is_a_copy_when_the_one_before_answers_another_call(copies):
    """A machine was cloned while it ran."""
    assert copies.judge(hello(8, b"B"), 0) is Identification.UNSURE
    copies.left(3)
    copies.reached(3, welcome(7, b"A"))
    assert copies.judge(hello(8, b"B"), 0) is Identification.COPY
    assert copies.judge(hello(7, b"A"), 0) is Identification.NODE
    assert copies.boot_of(3) == 7


def test_a_copy_is_sent_away_and_ends_with_a_sentence_that_names_the_cause(monkeypatch):
    servers = {node: Server(node) for node in (1, 2, 3)}
    one, three = servers[1], servers[3]
    assert one.dial(three) is None
    assert three.dial(one) is None
    answer = one.admission.answer(msgspec.structs.replace(three.admission.hello(1), process=b"another"))
    assert isinstance(answer, Refused)
    assert answer.copy
    assert answer.cut().copy
    ended: list[str] = []
    monkeypatch.setattr(admission, "stop_process", ended.append)
    three.admission.refused(answer)
    assert "node 3 runs twice, or an old copy was put back: this is start 1" in ended[0]
    assert three.dial(one) is None
