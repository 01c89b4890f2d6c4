"""Sorting a piece of input into writes, reads and ready replies."""

from __future__ import annotations

from itertools import product
from types import SimpleNamespace

import pytest

from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.kv.state.ownership import UNSPLIT
from balsadb.protocol.reply import OK, ErrorReply, NullArray, Status
from balsadb.replica.requests.request import ConnectionOrder, RequestKind
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.settings import Settings
from balsadb.server.clients.dispatch import transaction
from balsadb.server.clients.dispatch.command_group import names_of
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.dispatch.transaction import (
    REPORTS_MAX,
    WATCHED_BYTES_MAX,
    WATCHED_KEYS_MAX,
)
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.clients.services.subscriptions import Subscriptions
from balsadb.server.clients.services.tracking import Tracking, keys_read
from balsadb.server.telemetry.counters import CommandCounts

REGISTRY = SimpleNamespace(
    acl_log=SimpleNamespace(entries_max=128),
    clients_max=9,
    sweeper=SimpleNamespace(idle_ms_max=0),
    forget=lambda client: None,
    slow_log=SlowLog(lambda: 0, lambda stopwatch: None),
    subscriptions=Subscriptions(lambda client, data: None),
    tracking=Tracking(lambda *_: None, lambda number: None, lambda *_: True, lambda wanted: None),
)
VIEW = SimpleNamespace(
    registry=REGISTRY,
    settings=Settings(),
    events=0,
    cluster_settings=DEFAULT_SETTINGS,
    shards=SimpleNamespace(ownership=UNSPLIT),
    is_crowded=False,
    may_batch=lambda argv: b"slow" not in argv,
    status=lambda: SimpleNamespace(
        client_address="127.0.0.1:7001", unix_socket=("", 0), cluster_enabled=True
    ),
)


@pytest.fixture
def dispatcher(monkeypatch):
    monkeypatch.setattr(
        "balsadb.server.clients.dispatch.command_group.LOCAL_NS_MAX", 10**12
    )  # how long something takes is chance
    return Dispatcher(ClientState(1), VIEW, CommandCounts())


def argv(text: str) -> list[bytes]:
    return text.encode().split()


def dispatch(dispatcher, *lines):
    return dispatcher.dispatch([argv(line) for line in lines])


def test_reads_alone_make_a_read(dispatcher):
    group = dispatch(dispatcher, "GET a", "MGET a b")
    request = group.request(ConnectionOrder(), readonly=False)
    assert request.kind is RequestKind.READ
    assert request.commands == [argv("GET a"), argv("MGET a b")]
    assert request.answers == 2


def test_reads_of_a_readonly_connection_are_stale_reads(dispatcher):
    assert (
        dispatch(dispatcher, "GET a").request(ConnectionOrder(), readonly=True).kind is RequestKind.STALE_READ
    )


@pytest.mark.parametrize(
    "last", ["EVAL slow 0", "ONCE id 1 1 EVAL slow 0", "EVAL_RO quick 0", "SCRIPT FLUSH"]
)
def test_only_quick_scripts_that_go_through_the_log_share_a_request(dispatcher, last):
    group = dispatch(dispatcher, "EVAL quick 0", "ONCE id 0 0 FCALL quick 0", last, "SET k v")
    assert (group.taken, group.scripts) == (3, True)


def test_reads_among_writes_ride_as_local_slots(dispatcher):
    group = dispatch(dispatcher, "GET a", "SET a 1", "GET a", "SET b 2", "GET b")
    request = group.request(ConnectionOrder(), readonly=False)
    assert request.kind is RequestKind.WRITE
    assert request.commands == [argv("SET a 1"), argv("SET b 2")]
    assert request.reads == [(0, argv("GET a")), (1, argv("GET a")), (2, argv("GET b"))]
    assert request.answers == 5


def test_what_is_no_command_is_not_kept():
    """It may be a password, which CLIENT LIST would show to others, or take megabytes for hours."""
    state = ClientState(1)
    dispatcher = Dispatcher(state, VIEW, CommandCounts())
    for line, last in (("GET a", b"GET"), ("MyPassword-1234", b""), ("get", b"get"), ("GET a", b"GET")):
        dispatch(dispatcher, line)
        assert state.last_command == last


def test_errors_are_answered_in_their_place(dispatcher):
    group = dispatch(dispatcher, "GET a", "NOSUCH x", "GET", "SET a 1")
    assert [count for count, _ in group.literals] == [1, 1]
    assert group.literals[0][1].startswith(b"-ERR unknown command 'NOSUCH'")
    assert group.literals[1][1] == b"-ERR wrong number of arguments for 'get' command\r\n"
    assert group.answers == 2


def test_a_transaction_with_a_write_is_one_block_in_the_log(dispatcher):
    group = dispatch(dispatcher, "MULTI", "SET a 1", "GET a", "EXEC")
    assert [reply for _, reply in group.literals] == [b"+OK\r\n", b"+QUEUED\r\n", b"+QUEUED\r\n"]
    assert group.writes == [[b"EXEC", b"2"], argv("SET a 1"), argv("GET a")]
    assert group.answers == 1


def test_a_transaction_of_reads_alone_is_a_read(dispatcher):
    group = dispatch(dispatcher, "MULTI", "GET a", "GET b", "EXEC")
    request = group.request(ConnectionOrder(), readonly=False)
    assert request.kind is RequestKind.READ
    assert request.transaction
    assert request.commands == [argv("GET a"), argv("GET b")]
    assert request.answers == 1


def test_a_transaction_of_reads_beside_other_commands_is_one_of_their_reads(dispatcher):
    group = dispatch(dispatcher, "MULTI", "GET a", "EXEC", "GET b", "SET c 1", "GET c")
    request = group.request(ConnectionOrder(), readonly=False)
    assert request.commands == [argv("SET c 1")]
    assert request.reads == [(0, argv("EXEC.READ 0 2 GET a")), (0, argv("GET b")), (1, argv("GET c"))]
    assert list(keys_read(request)) == [b"a", b"b", b"c"]
    assert request.answers == 4


def test_a_transaction_may_come_in_pieces(dispatcher):
    dispatch(dispatcher, "MULTI")
    dispatch(dispatcher, "SET a 1")
    assert dispatch(dispatcher, "EXEC").writes == [[b"EXEC", b"1"], argv("SET a 1")]
    assert dispatch(dispatcher, "SET b 1").writes == [argv("SET b 1")]


ABORTED = b"-EXECABORT Transaction discarded because of previous errors.\r\n"


@pytest.mark.parametrize(
    ("lines", "last"),
    [
        (["EXEC"], b"-ERR EXEC without MULTI\r\n"),
        (["DISCARD"], b"-ERR DISCARD without MULTI\r\n"),
        (["MULTI", "MULTI"], b"-ERR MULTI calls can not be nested\r\n"),
        (["MULTI", "DISCARD"], b"+OK\r\n"),
        (["MULTI", "DISCARD", "EXEC"], b"-ERR EXEC without MULTI\r\n"),
        (["MULTI", "EXEC"], b"*0\r\n"),
        (["MULTI", "NOSUCH", "EXEC"], ABORTED),
        (["MULTI", "GET", "EXEC"], ABORTED),
        (
            ["MULTI", "XGROUP DESTROY s", "EXEC"],
            ABORTED,
        ),
        (
            ["MULTI", "OBJECT FOO a", "EXEC"],
            ABORTED,
        ),
        (["MULTI", "HELLO 3", "EXEC"], ABORTED),
        (["MULTI", "RESET", "EXEC"], b"-ERR EXEC without MULTI\r\n"),
    ],
)
def test_multi_says_what_redis_says(dispatcher, lines, last):
    group = dispatch(dispatcher, *lines)
    assert group.literals[-1][1] == last
    assert not group.answers


WHY = b"-EXECABORT Transaction discarded because of: "


@pytest.mark.parametrize("end", ["EXEC x", "exec x y", "ONCE i 1 1 EXEC x", "ONCE i 1 1 exec x"])
def test_an_exec_that_is_refused_ends_the_transaction(dispatcher, end):
    """A client that does not look at errors must not queue what it means to run."""
    watch(dispatcher, [b"7:0"], "a")
    group = dispatch(dispatcher, "MULTI", "SET a 1", end, "SET b 1")
    assert group.literals[2][1].startswith(WHY if "ONCE" not in end else b"-ERR Command not allowed")
    assert group.writes == [argv("SET b 1")]
    assert dispatcher.transactions.current is None
    assert dispatch(dispatcher, "MULTI", "SET a 2", "EXEC").writes == [[b"EXEC", b"1"], argv("SET a 2")]


@pytest.mark.parametrize("end", ["EXEC", "ONCE i 1 1 EXEC"])
def test_so_does_one_that_its_user_may_not_run(dispatcher, end):
    dispatch(dispatcher, "MULTI", "SET a 1")
    group = dispatcher.refuse(argv(end), ErrorReply(b"NOPERM no"))
    assert group.literals == [(0, WHY + b"NOPERM no\r\n")]
    assert dispatcher.transactions.current is None


def test_what_a_node_can_answer_for_itself_is_answered_inside_a_transaction(dispatcher):
    """In its place among the others, when those are done."""
    lines = ["MULTI", "PING", "SET a 1", "ECHO x", "UNWATCH", "GET a", "PING y", "EXEC", "GET b"]
    group = dispatch(dispatcher, *lines)
    assert [reply for _, reply in group.literals[1:]] == [b"+QUEUED\r\n"] * 6
    assert group.writes == [[b"EXEC", b"2"], argv("SET a 1"), argv("GET a")]
    assert (group.taken, group.answers) == (8, 1)
    assert group.then([OK, b"1"]) == [Status(b"PONG"), OK, b"x", OK, b"1", b"y"]
    for nothing in (NullArray(), ErrorReply(b"TRYAGAIN later")):
        assert group.then(nothing) is nothing


def test_settings_of_the_node_can_be_asked_for_and_changed_inside_a_transaction(dispatcher):
    dispatch(dispatcher, "MULTI", "CONFIG SET hz 20", "CONFIG SET port 1")
    group = dispatch(dispatcher, "CONFIG GET hz", "EXEC")
    assert group.literals[-1][1].startswith(b"*3\r\n+OK\r\n-ERR CONFIG SET failed")
    assert group.literals[-1][1].endswith(b"$2\r\nhz\r\n$2\r\n20\r\n")


def test_settings_of_the_cluster_go_through_the_log(dispatcher):
    line = "CONFIG SET hz 9 Script-Max-Steps 200000 notify-keyspace-events KA"
    assert b"must be between" in dispatch(dispatcher, "CONFIG SET script-max-steps 1").literals[-1][1]
    assert dispatch(dispatcher, line).writes == [
        argv("CONFIG.SET script-max-steps 200000 notify-keyspace-events KA")
    ]
    assert dispatch(dispatcher, "CONFIG SET notify-keyspace-events K").writes == [
        argv("CONFIG.SET notify-keyspace-events K")
    ]


def test_caching_is_about_the_next_command_or_transaction(dispatcher):
    """Else a client would keep copies of which it is told nothing."""

    def tracked(*lines: str) -> list[bool]:
        """Return of each group whether its keys are remembered."""
        found, left = [], [argv(line) for line in lines]
        while left:
            group = dispatcher.dispatch(left)
            found.append(group.tracker is not None)
            del left[: group.taken]
        return found

    assert tracked("CLIENT TRACKING ON OPTIN", "GET a") == [False, False]
    assert tracked("CLIENT CACHING YES", "GET a", "GET b", "GET c") == [False, True, False]
    assert tracked("CLIENT CACHING YES", "MULTI", "GET a", "EXEC")[-1]
    assert tracked("GET a") == [False]
    assert tracked("CLIENT TRACKING OFF", "CLIENT TRACKING ON OPTOUT", "GET a")[-1]
    assert tracked("CLIENT CACHING NO", "GET a", "GET b") == [True, False, True]


def test_a_transaction_that_needs_no_replica_asks_none(dispatcher):
    group = dispatch(dispatcher, "MULTI", "PING", "ECHO x", "EXEC")
    assert group.literals[-1][1] == b"*2\r\n+PONG\r\n$1\r\nx\r\n"
    assert not group.answers


@pytest.mark.patches
def test_a_transaction_has_a_bound(dispatcher, monkeypatch):
    monkeypatch.setattr(transaction, "QUEUED_COMMANDS_MAX", 1_000)
    dispatch(dispatcher, "MULTI")
    group = dispatcher.dispatch([argv("SET a 1")] * 1_001)
    assert group.literals[-1][1].startswith(
        b"-ERR transaction is too large: it may have at most 1048576 commands"
    )
    assert dispatch(dispatcher, "EXEC").literals[-1][1].startswith(b"-EXECABORT")


def test_quit_ends_the_piece(dispatcher):
    group = dispatch(dispatcher, "SET a 1", "QUIT", "SET b 1")
    assert group.closing
    assert group.writes == [argv("SET a 1")]
    assert group.literals == [(1, b"+OK\r\n")]


def test_the_digest_goes_through_the_log(dispatcher):
    assert dispatch(dispatcher, "RAFT DIGEST").writes == [[b"RAFT.DIGEST"]]
    assert dispatch(dispatcher, "raft digest 7").reads == [(0, [b"RAFT.DIGESTAT", b"7"])]


# ------------------------------------------------------------------------- WATCH


def watch(dispatcher, versions, *keys):
    """Send a WATCH and let it find versions."""
    group = dispatch(dispatcher, " ".join(["WATCH", *keys]))
    assert group.reads == [(0, [b"RAFT.VERSIONS", *map(str.encode, keys)])]
    return group.then(versions)


def test_a_watch_ends_its_piece_so_that_its_versions_are_known_to_what_follows(dispatcher):
    """Rule S7."""
    group = dispatch(dispatcher, "SET a 1", "WATCH a b a", "MULTI", "SET a 2", "EXEC")
    assert (group.taken, group.answers, group.then is None) == (2, 2, False)
    assert group.reads == [(1, [b"RAFT.VERSIONS", b"a", b"b"])]


def test_an_exec_carries_what_is_watched_as_conditions(dispatcher):
    assert watch(dispatcher, [b"7:0", b"0"], "a", "b") == OK
    group = dispatch(dispatcher, "MULTI", "SET a 2", "EXEC", "MULTI", "SET a 3", "EXEC")
    assert group.writes == [
        [b"EXEC", b"1", b"a", b"7:0", b"b", b"0"],
        argv("SET a 2"),
        [b"EXEC", b"1"],
        argv("SET a 3"),
    ]


def test_a_watched_exec_of_reads_or_of_nothing_is_compared_too(dispatcher):
    watch(dispatcher, [b"7:0"], "a")
    assert dispatch(dispatcher, "MULTI", "GET b", "EXEC").reads == [(0, argv("EXEC.READ 2 a 7:0 2 GET b"))]
    watch(dispatcher, [b"7:0"], "a")
    assert dispatch(dispatcher, "MULTI", "EXEC").reads == [(0, argv("EXEC.READ 2 a 7:0"))]


def test_a_client_can_not_send_a_wrapped_transaction(dispatcher):
    assert dispatch(dispatcher, "EXEC.READ 0 2 GET a", "ONCE id 1 1 EXEC.READ 0").answers == 0


@pytest.mark.parametrize("end", [["UNWATCH"], ["MULTI", "DISCARD"], ["MULTI", "NOSUCH", "EXEC"], ["RESET"]])
def test_what_ends_watching(dispatcher, end):
    watch(dispatcher, [b"7:0"], "a")
    dispatch(dispatcher, *end)
    assert dispatch(dispatcher, "MULTI", "SET a 2", "EXEC").writes == [[b"EXEC", b"1"], argv("SET a 2")]


def test_a_key_that_changed_between_two_watches_lets_exec_do_nothing(dispatcher):
    watch(dispatcher, [b"7:0"], "a")
    watch(dispatcher, [b"8:0", b"1:1"], "a", "b")
    group = dispatch(dispatcher, "MULTI", "SET a 2", "EXEC", "MULTI", "SET a 3", "EXEC")
    assert group.literals[2][1] == b"*-1\r\n"
    assert group.writes == [[b"EXEC", b"1"], argv("SET a 3")]


def test_a_watch_without_an_answer_lets_exec_do_nothing(dispatcher):
    """A client that does not look at errors must not lose an update."""
    refusal = ErrorReply(b"TRYAGAIN not now")
    assert watch(dispatcher, refusal, "a") is refusal
    group = dispatch(dispatcher, "MULTI", "SET a 2", "EXEC")
    assert (group.writes, group.literals[-1][1]) == ([], b"*-1\r\n")


def test_a_watch_inside_multi_is_refused_and_the_transaction_goes_on(dispatcher):
    group = dispatch(dispatcher, "MULTI", "WATCH a", "SET a 1", "EXEC")
    assert group.literals[1][1] == b"-ERR WATCH inside MULTI is not allowed\r\n"
    assert group.writes == [[b"EXEC", b"1"], argv("SET a 1")]


def test_watched_keys_are_bounded(dispatcher):
    group = dispatcher.dispatch([[b"WATCH", *[b"%d" % number for number in range(WATCHED_KEYS_MAX + 1)]]])
    assert group.literals[0][1].startswith(b"-ERR too many keys are watched")
    group = dispatcher.dispatch([[b"WATCH", b"x" * (WATCHED_BYTES_MAX + 1)]])
    assert group.literals[0][1].startswith(b"-ERR too many keys are watched")
    assert dispatch(dispatcher, "MULTI", "SET a 1", "EXEC").literals[-1][1] == b"*-1\r\n"


def test_a_random_key_is_drawn_by_chance_of_the_node(dispatcher):
    group = dispatch(dispatcher, "RANDOMKEY", "RANDOMKEY")
    [(_, first), (_, second)] = group.reads
    assert first[0] == b"RAFT.RANDOMKEY"
    assert len(first[1]) == 8
    assert first != second


def test_scans_are_queued(dispatcher):
    assert dispatch(dispatcher, "MULTI", "HSCAN h 0", "EXEC").writes == []
    assert dispatch(dispatcher, "MULTI", "RANDOMKEY", "EXEC").writes == [argv("EXEC 1"), argv("RANDOMKEY")]


@pytest.mark.parametrize(
    ("line", "is_limited"),
    [
        ("COMMAND DOCS", True),
        ("CLIENT LIST", True),
        ("CONFIG GET *", True),
        ("PING", False),
        ("PUBSUB NUMSUB c", False),
    ],
)
def test_a_transaction_has_a_limited_number_of_reports(dispatcher, line, is_limited):
    for _ in range(1 + REPORTS_MAX):
        last = dispatch(dispatcher, line if _ else "MULTI").literals[-1][1]
    assert last == b"+QUEUED\r\n"
    assert dispatch(dispatcher, line).literals[-1][1].startswith(b"-ERR too large") == is_limited


def test_what_only_one_node_can_answer_is_refused_inside_multi(dispatcher):
    for line in ("CLIENT SETNAME n", "ACL DELUSER u", "AUTH x"):
        group = dispatch(dispatcher, "MULTI", line, "EXEC")
        assert group.literals[1][1] == b"-ERR Command not allowed inside a transaction\r\n"
        assert group.literals[2][1].startswith(b"-EXECABORT")


def test_a_command_to_run_once_is_a_write(dispatcher):
    group = dispatch(dispatcher, "ONCE id 1 1 GET a", "SESSION OPEN n 5000", "GET a")
    assert group.writes == [argv("ONCE id 1 1 GET a"), argv("SESSION OPEN n 5000")]
    assert group.reads == [(2, argv("GET a"))]


@pytest.mark.parametrize("word", ["EXEC", "exec"])
def test_a_transaction_may_end_by_an_exec_that_runs_once(dispatcher, word):
    group = dispatch(dispatcher, "MULTI", "SET a 1", "GET a", f"ONCE id 7 5 {word}", "GET b")
    assert [reply for _, reply in group.literals] == [b"+OK\r\n", b"+QUEUED\r\n", b"+QUEUED\r\n"]
    assert group.writes == [argv("ONCE.EXEC id 7 5 2"), argv("SET a 1"), argv("GET a")]
    assert group.answers == 2


def test_reads_and_nothing_at_all_run_once_through_the_log_too(dispatcher):
    assert dispatch(dispatcher, "MULTI", "GET a", "ONCE i 1 1 EXEC").writes == [
        argv("ONCE.EXEC i 1 1 1"),
        argv("GET a"),
    ]
    assert dispatch(dispatcher, "MULTI", "ONCE i 1 1 EXEC").writes == [argv("ONCE.EXEC i 1 1 0")]


@pytest.mark.parametrize("command", ["ONCE i 1 1 SET a 1", "SESSION OPEN n 5000"])
def test_sessions_inside_a_transaction_are_refused_and_abort_it(dispatcher, command):
    for end in ("EXEC", "ONCE i 2 1 EXEC"):
        group = dispatch(dispatcher, "MULTI", command, "SET a 1", end)
        replies = [reply for _, reply in group.literals]
        assert replies[1] == b"-ERR Command not allowed inside a transaction\r\n"
        assert replies[3].startswith(b"-EXECABORT")
        assert not group.answers


@pytest.mark.parametrize("text", ["RAFT ADD 4 h:1 h:2", "raft remove 3", "RAFT TRANSFER"])
def test_what_the_whole_cluster_decides_has_a_piece_of_its_own(dispatcher, text):
    group = dispatch(dispatcher, text, "GET a")
    assert group.taken == 1
    request = group.request(ConnectionOrder(), readonly=False)
    assert (request.kind, request.commands, request.answers) == (RequestKind.CHANGE, [argv(text)], 1)
    before = dispatch(dispatcher, "GET a", "NOSUCH", text)
    assert (before.taken, before.special) == (2, None)


def test_the_members_are_not_changed_inside_a_transaction(dispatcher):
    group = dispatch(dispatcher, "MULTI", "RAFT REMOVE 3")
    assert group.special is None
    assert group.literals[-1][1] == b"-ERR Command not allowed inside a transaction\r\n"


def test_what_looks_at_many_keys_ends_its_piece(dispatcher):
    """One connection may ask for thousands of them at once; between two others get their turn."""
    group = dispatch(dispatcher, "GET a", "KEYS *", "KEYS *")
    assert (group.taken, group.costly) == (2, True)
    assert group.request(ConnectionOrder(), readonly=False).costly
    assert not dispatch(dispatcher, "GET a", "GET b").costly


def test_an_exec_once_whose_watch_failed_still_asks_the_session(dispatcher):
    """An earlier attempt may have run, and then the retry must be told what that one was told."""
    watch(dispatcher, [b"7:0"], "a")
    watch(dispatcher, [b"8:0"], "a")
    group = dispatch(dispatcher, "MULTI", "SET a 2", "ONCE id 7 7 EXEC")
    assert group.writes == [[b"ONCE.EXEC", b"id", b"7", b"7", b"1", b"", b"-"], argv("SET a 2")]


def counted(*lines) -> dict[bytes, int]:
    """Return what is counted of a connection's input, however many pieces it takes."""
    counts = CommandCounts()
    dispatcher = Dispatcher(ClientState(1), VIEW, counts)
    left = [argv(line) for line in lines]
    while left:
        left = left[dispatcher.dispatch(left).taken :]
    return {name: number for name, number in counts.received.items() if number}


def test_every_command_counts_once_under_its_name():
    assert counted("SET a 1", "set a 2", "GET a", "SET b 1") == {b"SET": 3, b"GET": 1}
    assert counted("GET a") == {b"GET": 1}


def test_a_command_of_the_wrong_form_counts_too_and_an_unknown_one_has_no_name_of_its_own():
    assert counted("GET", "NONSENSE a", "OTHER b", "GET a") == {b"GET": 2, b"unknown": 2}


def test_commands_inside_multi_count_when_they_are_queued():
    assert counted("MULTI", "SET a 1", "GET a", "EXEC") == {b"MULTI": 1, b"SET": 1, b"GET": 1, b"EXEC": 1}


def test_a_command_that_ends_a_piece_counts_once_though_its_successors_wait():
    lines = ["SET a 1", "WATCH a", "GET a", "SET b 1", "RAFT TRANSFER 2", "RAFT TRANSFER 3", "GET a", "QUIT"]
    assert counted(*lines) == {b"SET": 2, b"WATCH": 1, b"GET": 2, b"RAFT": 2, b"QUIT": 1}


@pytest.mark.parametrize(
    ("lines", "names"),
    [
        (["GET a", "MGET a b"], "GET MGET"),
        (["SET a 1", "APPEND a 1"], "SET APPEND"),
        (["GET a", "SET a 1", "STRLEN a", "EXISTS a", "SET b 2", "GET b"], "GET SET STRLEN EXISTS SET GET"),
        (["SET x 1", "MULTI", "SET a 1", "GET a", "EXEC", "INCR b"], "SET EXEC INCR"),
        (["MULTI", "SET a 1", "EXEC", "GET b"], "EXEC GET"),
        (["MULTI", "GET a", "GET b", "EXEC"], "EXEC"),
        (["MULTI", "GET a", "GET b", "EXEC", "SET b 1", "GET a"], "EXEC SET GET"),
        (["MULTI", "SET a 1", "ONCE s 1 1 EXEC", "INCR b"], "ONCE.EXEC INCR"),
        (["RAFT TRANSFER 2"], "RAFT"),
        (["GET a", "WATCH a"], "GET RAFT.VERSIONS"),
        (["RAFT DIGEST", "RAFT DIGEST 7"], "RAFT.DIGEST RAFT.DIGESTAT"),
    ],
)
def test_every_reply_of_a_request_belongs_to_a_command(dispatcher, lines, names):
    request = dispatch(dispatcher, *lines).request(ConnectionOrder(), readonly=False)
    assert names_of(request) == argv(names)
    assert len(names_of(request)) == request.answers


def test_a_client_that_wants_no_replies_hears_that_it_has_subscribed(dispatcher):
    dispatch(dispatcher, "CLIENT REPLY OFF")
    assert [reply for _, reply in dispatch(dispatcher, "PING").literals] == []
    confirmation = b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"
    assert [reply for _, reply in dispatch(dispatcher, "SUBSCRIBE c").literals] == [confirmation]


def test_stream_reads_stand_alone_only_with_block(dispatcher):
    read = "XREADGROUP GROUP g c {} STREAMS x >"
    group = dispatch(dispatcher, read.format(""), "XREAD STREAMS x 0", read.format("block 5"))
    assert (group.taken, group.waits) == (2, False)
    group = dispatch(dispatcher, read.format("block 5"), "GET k")
    assert (group.taken, group.waits) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("before", ["PING", "SELECT 1", "READONLY"])
@pytest.mark.parametrize("user", [(b"default", 0), (b"app", 7)])
@pytest.mark.parametrize("session", ["", "once id 1 1"])
def test_data_commands_make_the_same_request_as_in_a_group(before, user, session):
    def prepared(counts):
        dispatcher = Dispatcher(ClientState(1), VIEW, counts)
        dispatcher.set_user(*user, None)
        dispatch(dispatcher, before)
        return dispatcher

    def fields(request):
        names = "kind", "commands", "answers", "size", "asker", "waits", "scripts", "costly", "transaction"
        return [getattr(request, name) or None for name in (*names, "reads")]

    counts = CommandCounts()
    grouped_counts = CommandCounts()
    direct = prepared(counts)
    grouping = prepared(grouped_counts)
    requests = 0
    for name, count, others in product(COMMANDS, range(6), [[], ["GET k"], ["sEt k v", "SET k v"]]):
        commands = [[*argv(session), name, *[b"1"] * count], *map(argv, others)]
        if (request := direct.make_request(commands, ConnectionOrder())) is not None:
            group = grouping.dispatch(commands, *user)
            assert (group.then, group.local, group.ended) == (None, None, False)
            assert fields(request) == fields(group.request(ConnectionOrder(), group.readonly)), commands
            requests += 1
    assert requests > 600
    assert (counts.received, counts.wrapped) == (grouped_counts.received, grouped_counts.wrapped)


@pytest.mark.parametrize("before", ["MULTI", "CLIENT REPLY OFF", "SUBSCRIBE c"])
def test_data_commands_need_a_group_in_some_modes(dispatcher, before):
    dispatch(dispatcher, before)
    assert dispatcher.make_request([argv("GET k")], ConnectionOrder()) is None


def test_a_request_follows_select_and_reset(dispatcher):
    for line, asker in [("SELECT 1", (b"default", 0, 1)), ("SELECT 2", (b"default", 0, 2)), ("RESET", None)]:
        dispatch(dispatcher, line)
        assert dispatcher.make_request([argv("SET k v")], ConnectionOrder()).asker == asker


def test_a_blocking_command_in_a_session_blocks_in_any_letter_case(dispatcher):
    assert dispatch(dispatcher, "Once id 1 1 BlPop k 0").waits


def test_a_group_that_writes_has_few_reads_that_may_be_long(dispatcher):
    assert dispatch(dispatcher, *["INCR n", "HGETALL h"] * 100).taken == 64
    assert dispatch(dispatcher, *["INCR n", "GET k"] * 100).taken == 200
    assert dispatch(dispatcher, *["HGETALL h"] * 100).taken == 100


@pytest.mark.parametrize(
    "lines",
    [
        ["HGETALL h", "DEL h"],
        ["DEL h", "HGETALL h"],
        ["HGETALL h", "MULTI", "DEL h", "EXEC"],
        ["HGETALL h", "MULTI", "DEL h", "ONCE id 1 1 EXEC"],
        ["DEL h", "MULTI", "HGETALL h", "EXEC"],
    ],
)
def test_a_node_with_many_long_reads_keeps_them_apart_from_writes(dispatcher, monkeypatch, lines):
    monkeypatch.setattr(VIEW, "is_crowded", True)
    first = dispatch(dispatcher, *lines)
    second = dispatch(dispatcher, *lines[first.taken :])
    assert (first.answers, second.answers) == (1, 1)
    assert bool(first.writes) != bool(second.writes)
