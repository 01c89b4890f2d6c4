"""The checks of results and logs flag what is wrong."""

from __future__ import annotations

import pytest

from soak.logs import check_log
from soak.results import InOrder, WrongResult, check_exactly_once, check_window, number_of, payload


@pytest.mark.parametrize(
    ("received", "words"),
    [([0, 2], r"1 lost, such as \[1\]"), ([0, 1, 1, 2], "1 doubled"), ([0, 1, 2, 3], "1 never sent")],
)
def test_a_lost_or_doubled_task_is_flagged(received, words):
    check_exactly_once(3, [2, 0, 1])
    with pytest.raises(WrongResult, match=words):
        check_exactly_once(3, received)


@pytest.mark.parametrize(("number", "words"), [(3, "2 to 2 are lost"), (1, "doubled"), (0, "late")])
def test_a_message_out_of_order_is_flagged_once(number, words):
    order = InOrder()
    order.add(0)
    order.add(1)
    with pytest.raises(WrongResult, match=words):
        order.add(number)
    order.add(order.last + 1)


def test_a_disconnection_excuses_one_gap_and_no_repetition():
    order = InOrder()
    order.allow_gap()
    order.add(5)
    with pytest.raises(WrongResult, match="lost"):
        order.add(7)
    order.allow_gap()
    with pytest.raises(WrongResult, match="doubled"):
        order.add(7)


@pytest.mark.parametrize(
    ("numbers", "words"), [([5, 6], "number of elements"), ([5, 7, 8], "one moment"), ([4, 5, 6], "stale")]
)
def test_a_short_torn_or_stale_read_is_flagged(numbers, words):
    check_window([6, 7, 8], 3, 5)
    with pytest.raises(WrongResult, match=words):
        check_window(numbers, 3, 5)


@pytest.mark.parametrize("value", [payload(7, 40)[:-1], b"8" + payload(7, 40)[1:], b""])
def test_a_damaged_value_is_flagged(value):
    assert number_of(payload(7, 40), 40) == 7
    with pytest.raises(WrongResult, match="damaged"):
        number_of(value, 40)


@pytest.mark.parametrize(
    "line",
    [
        "Traceback (most recent call last):",
        'level=error node=1 event=unexpected message="a client\'s connection failed and is closed"',
        "level=error node=1 event=diverged index=7",
        "level=warning node=1 event=library source=aiohttp.server error=KeyError",
    ],
)
def test_an_exception_or_error_in_a_log_is_flagged(tmp_path, line):
    log = tmp_path / "node.log"
    log.write_text(f"level=warning node=1 event=peer-lost peer=2\n{line}\nlevel=info event=snapshot\n")
    assert check_log(log) == [f"node.log:2: {line}"]
