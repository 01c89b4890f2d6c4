"""For how long the proxy expects a resend."""

from balsadb.client.failover.resends import KEPT_SECONDS, Resends


def test_a_resend_is_expected_while_its_client_waits_for_a_connection():
    resends = Resends()
    departure = resends.depart(0.0)
    resends.abandon(departure, 1, None, 0.0)
    resends.note_wait(1.0, 6.0)
    resends.note_wait(7.0, 12.0)
    assert resends.is_resend(1, 12.1)
    assert departure.is_resent
    assert not resends.is_resend(1, 12.2)


def test_a_later_departure_revives_no_older_write():
    resends = Resends()
    resends.abandon(resends.depart(0.0), 1, None, 0.0)
    resends.note_wait(30.0, 35.0)
    resends.abandon(resends.depart(35.0), 2, None, 35.0)
    assert not resends.is_resend(1, 35.1)
    resends.sweep(36.0 + KEPT_SECONDS)
    assert not resends.writes


def test_a_client_that_has_read_its_reply_leaves_nothing_to_expect():
    resends = Resends()
    resends.abandon(resends.depart(0.0, lambda: False), 1, None, 0.0)
    resends.abandon(resends.depart(0.0, lambda: False), 2, None, 0.0)
    resends.abandon(resends.depart(0.0, lambda: True), 2, None, 0.0)
    assert not resends.expects(1, 0.1)
    assert resends.expects(2, 0.1)
    assert resends.is_resend(2, 0.1)
    assert not resends.writes
