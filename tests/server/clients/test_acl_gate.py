"""What stands before the commands of a user who may not do everything."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from balsadb.kv.apply.acl import Account
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.server.auth.accounts import Accounts
from balsadb.server.clients.commands.client import describe
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.dispatch import acl_gate
from balsadb.server.clients.dispatch.acl_gate import AclGate, AuthGate, dispatch_for
from balsadb.server.clients.dispatch.command_group import names_of
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.services.acl_log import AclLog
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.telemetry.counters import CommandCounts

NO_SET = b"-NOPERM User reader has no permissions to run the 'set' command\r\n"
SIGN = [b"ACL.AS", b"reader", b"7", b"0"]


class Client:
    """A connection whose user has just logged in."""

    def __init__(self, user):
        self.accounts = Accounts()
        self.users = self.accounts.users
        self.users.change(b"reader", [b"on", b"+@all", b"-set", b"~*"], b"salt", 7)
        self.state = ClientState(1)
        self.counts = CommandCounts()
        view = SimpleNamespace(registry=SimpleNamespace(slow_log=SlowLog(int, lambda stopwatch: None)))
        self.dispatcher = Dispatcher(self.state, view, self.counts)
        self.log_in(user)

    def log_in(self, user):
        self.state.user = user
        self.dispatch = dispatch_for(
            self.accounts, self.state, self.dispatcher, self.counts, AclLog(int, describe)
        )

    def request(self, *commands):
        return self.dispatcher.make_request([command.split() for command in commands], ConnectionOrder())

    def groups(self, *commands):
        """Sort all of these, as a connection does, and return the pieces."""
        left = [command.split() for command in commands]
        groups = []
        while left:
            groups.append(self.dispatch(left))
            assert groups[-1].taken > 0
            del left[: groups[-1].taken]
        return groups


def test_each_user_has_what_stands_before_him():
    assert isinstance(Client(b"").dispatch.__self__, AuthGate)
    assert isinstance(Client(b"default").dispatch.__self__, Dispatcher)
    assert isinstance(Client(b"reader").dispatch.__self__, AclGate)


@pytest.mark.parametrize("command", [b"GET a", b"INCR a", b"ONCE id 1 1 INCR a"])
@pytest.mark.parametrize("change", [b"off", b"-@string", b"resetkeys", "recreate", "log out"])
def test_data_commands_need_the_permissions_that_the_user_has_now(command, change):
    client = Client(b"reader")
    assert client.request(command) is not None
    if change == "log out":
        client.log_in(b"")
    elif change == "recreate":
        client.users.remove([b"reader"])
        client.users.change(b"reader", [b"on", b"+@all", b"~*"], b"salt", 9)
    else:
        client.users.change(b"reader", [change], b"salt", 9)
    assert client.request(command) is None


def test_data_commands_are_checked_and_tagged_for_the_latest_login():
    client = Client(b"default")
    assert client.request(b"INCR a", b"SET a 1").asker is None
    client.log_in(b"reader")
    assert client.request(b"INCR a", b"SET a 1") is None
    assert client.request(b"INCR a").asker == (b"reader", 7, 0)
    assert client.request(b"GET a").commands == [[*SIGN, b"GET", b"a"]]


def test_what_is_refused_keeps_its_place_among_what_is_not():
    commands = b"GET a", b"GET b", b"SET a 1", b"SET b 1", b"GET c"
    first, refused, again, last = Client(b"reader").groups(*commands)
    assert [argv for _, argv in first.reads] == [[*SIGN, b"GET", b"a"], [*SIGN, b"GET", b"b"]]
    assert [literal for _, literal in refused.literals + again.literals] == [NO_SET] * 2
    assert not refused.writes
    assert [argv for _, argv in last.reads] == [[*SIGN, b"GET", b"c"]]


def test_everything_for_the_replica_says_whose_it_is():
    (group,) = Client(b"reader").groups(b"GET a", b"INCR a", b"GET a")
    request = group.request(ConnectionOrder(), readonly=False)
    assert request.asker == (b"reader", 7, 0)
    assert request.commands == [[b"INCR", b"a"]]
    assert [argv[:4] for _, argv in request.reads] == [SIGN, SIGN]
    assert names_of(request) == [b"GET", b"INCR", b"GET"]
    *_, group = Client(b"reader").groups(b"MULTI", b"GET a", b"EXEC")
    request = group.request(ConnectionOrder(), readonly=True)
    assert request.transaction
    assert request.commands == [[*SIGN, b"GET", b"a"]]
    (group,) = Client(b"default").groups(b"INCR a")
    assert group.request(ConnectionOrder(), readonly=False).asker is None


@pytest.mark.parametrize(
    "command", [b"RAFT REMOVE 2", b"RAFT TRANSFER 2", b"CONFIG SET a b", b"RAFT SNAPSHOT"]
)
def test_what_does_not_go_through_the_state_machine_is_refused_here(command):
    client = Client(b"reader")
    client.users.change(b"reader", [b"-@admin"], b"salt", 8)
    (group,) = client.groups(command)
    assert group.literals[0][1].startswith(b"-NOPERM")
    assert group.special is None


@pytest.mark.parametrize("end", ["off", "deleted", "made again"])
def test_a_user_who_is_gone_loses_the_connection_with_the_next_command(end):
    client = Client(b"reader")
    if end == "off":
        client.users.change(b"reader", [b"off"], b"salt", 8)
    else:
        client.users.remove([b"reader"])
    if end == "made again":
        client.users.change(b"reader", [b"on", b"+@all", b"~*"], b"salt", 9)
    group = client.dispatch([[b"GET", b"a"], [b"SET", b"a", b"1"]])
    assert group.literals == [(0, b"-NOAUTH Authentication required.\r\n")]
    assert group.closing
    assert not group.answers


def test_a_refused_command_makes_its_transaction_fail():
    *_, end = Client(b"reader").groups(b"MULTI", b"GET a", b"SET a 1", b"EXEC")
    assert [literal for _, literal in end.literals] == [
        b"-EXECABORT Transaction discarded because of previous errors.\r\n"
    ]
    assert not end.answers


def test_a_transaction_and_watched_keys_stay_when_the_user_changes():
    client = Client(b"default")
    client.groups(b"MULTI", b"SET a 1")
    client.log_in(b"reader")
    (group,) = client.groups(b"EXEC")
    assert group.asker == (b"reader", 7, 0)  # so that the state refuses the SET
    assert group.writes == [[b"EXEC", b"1"], [b"SET", b"a", b"1"]]


def test_refused_commands_are_counted():
    client = Client(b"reader")
    client.groups(b"SET a 1", b"GET a")
    assert client.counts.received[b"SET"] == client.counts.received[b"GET"] == 1
    assert client.counts.failed == {(b"SET", b"NOPERM"): 1}


def test_a_guard_does_not_look_at_the_same_commands_over_and_over(monkeypatch):
    """A group may end after each command that the node answers by itself; the rest is sorted again."""
    monkeypatch.setattr(acl_gate, "CHECKED_COMMANDS_MAX", 10)
    monkeypatch.setattr("balsadb.server.clients.dispatch.command_group.LOCAL_NS_MAX", 0)
    client = Client(b"reader")
    asked = []
    monkeypatch.setattr(Account, "refuse", lambda account, argv, database: asked.append(argv))
    client.groups(*[b"ECHO x"] * 300)
    assert 300 <= len(asked) <= 300 * 10


@pytest.mark.parametrize(
    "command", [b"GET a", b"SET a 1", b"NOSUCH", b"GET", b"MULTI", b"EXEC", b"CLIENT ID"]
)
def test_a_lock_lets_nothing_through(command):
    client = Client(b"")
    (group,) = client.groups(command)
    assert group.literals == [(0, b"-NOAUTH Authentication required.\r\n")]
    assert not group.answers
    assert client.dispatcher.transactions.current is None


@pytest.mark.parametrize("command", [b"AUTH x", b"AUTH a x", b"HELLO 3 AUTH a x"])
def test_a_lock_takes_one_command_and_what_it_asks_for(command):
    group, rest = Client(b"").groups(command, b"QUIT")
    assert group.special is not None
    assert group.special.password == b"x"
    assert rest.closing
