"""SIGTERM and SIGHUP take the way of Ctrl-C."""

import asyncio
import signal

import pytest

from balsadb.cli.signals import stopped_like_ctrl_c


@pytest.fixture(autouse=True)
def usual_handlers():
    """Whatever started the tests may ignore some signals."""
    usual = {signal.SIGINT: signal.default_int_handler, signal.SIGHUP: signal.SIG_DFL}
    before = {number: signal.signal(number, handler) for number, handler in usual.items()}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.parametrize("sigint", [signal.default_int_handler, signal.SIG_IGN])
@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 143), (signal.SIGHUP, 129)])
def test_a_second_signal_does_not_break_off_the_clean_up(number, status, sigint):
    signal.signal(signal.SIGINT, sigint)
    before, done = signal.getsignal(number), []

    @stopped_like_ctrl_c()
    def command():
        try:
            signal.raise_signal(number)
            done.append("work")
        finally:
            signal.raise_signal(signal.SIGTERM)
            done.append("clean-up")

    with pytest.raises(SystemExit) as ended:
        command()
    assert (ended.value.code, done, signal.getsignal(number)) == (status, ["clean-up"], before)


def test_the_main_task_is_cancelled_and_may_wait_while_it_cleans_up():
    done = []

    async def command():
        try:
            signal.raise_signal(signal.SIGTERM)
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await asyncio.sleep(0)
            done.append("clean-up")
            raise

    with pytest.raises(SystemExit) as ended, stopped_like_ctrl_c():
        asyncio.run(command())
    assert (ended.value.code, done) == (143, ["clean-up"])


def test_under_nohup_a_closed_terminal_stops_nothing():
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with stopped_like_ctrl_c():
        assert signal.getsignal(signal.SIGHUP) == signal.SIG_IGN


def test_ctrl_c_keeps_its_own_status():
    with pytest.raises(KeyboardInterrupt), stopped_like_ctrl_c():
        signal.raise_signal(signal.SIGINT)
