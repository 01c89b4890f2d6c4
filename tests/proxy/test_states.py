"""The table of a client's transitions."""

from itertools import product

from balsadb.proxy.states import CLOSED, OPEN, TRANSITIONS, Event, following

STATES = {OPEN, *(then for _, then in TRANSITIONS.values())}


def test_no_event_gives_back_what_a_client_has_lost():
    for state, event in product(STATES, Event):
        then = following(state, event)
        assert then.takes_input <= state.takes_input
        assert then.gets_pops <= state.gets_pops
        assert following(then, event) is then


def test_every_state_can_be_closed():
    assert {following(state, Event.CLOSE) for state in STATES} == {CLOSED}
