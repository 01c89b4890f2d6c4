"""Every error that a node can send is listed, and docs/errors.md tells what the Clerk really does with it."""

import re
from pathlib import Path

import pytest

from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.protocol.errors import SEQUENCE_REUSED
from client.core.test_session import SessionPlay
from error_texts import HOLE, documented_errors, sent_errors, texts_of

PAGE = (Path(__file__).parent.parent / "docs" / "errors.md").read_text()


def tables(heading):
    """Return the rows of the first table under a heading, as lists of cells without their header."""
    (section,) = re.findall(rf"^## {heading}\n(.*?)(?=^## |\Z)", PAGE, re.MULTILINE | re.DOTALL)
    lines = []
    for line in section.splitlines():
        if line.startswith("|"):
            cells = re.split(r"(?<!\\)\|", line.strip().strip("|"))
            lines.append([cell.strip().replace("\\|", "|") for cell in cells])
        elif lines:
            break
    return lines[2:]


ERRORS = documented_errors()
CLASSES = {row[0]: row[2:] for row in tables("Classes")}


def is_local(text):
    """True for errors of commands about a node or the cluster, which no session holds."""
    return all(
        name.startswith(
            (
                "server/clients/commands/",
                "server/clients/services/subscriptions",
                "server/http/command_line",
                "replica/cluster/changes",
                "proxy/",
            )
        )
        for name in sent_errors()[text]
    )


def row(text):
    """Return an error's class, and the beginning of its row."""
    error_class = judge(text.encode())
    if is_local(text) and error_class is ErrorClass.ANSWERED:
        error_class = ErrorClass.REFUSED
    return f"{error_class.value}: | `{text.replace('|', chr(92) + '|')}` | |"


def test_every_error_that_the_source_can_send_is_in_the_table():
    missing = [row(text) for text in sent_errors() if text not in ERRORS]
    assert missing == [], "add to docs/errors.md or tests/redis_errors.txt:\n" + "\n".join(missing)


def test_the_table_has_no_error_that_the_code_never_sends():
    assert [text for text in ERRORS if text not in sent_errors()] == []


def test_the_table_has_every_class_and_each_error_one_of_them():
    assert set(CLASSES) == {error_class.value for error_class in ErrorClass}
    assert set(ERRORS.values()) <= set(CLASSES)


def filled(text):
    return text.replace(HOLE, "7").encode()


def test_the_clerk_takes_each_error_as_the_table_says():
    taken = {}
    for text in ERRORS:
        error_class = judge(filled(text))
        if error_class is ErrorClass.ANSWERED and is_local(text):
            error_class = ErrorClass.REFUSED  # to the Clerk that is the same where nothing is sent again
        taken[text] = error_class.value
    assert taken == ERRORS


def test_only_the_state_machine_settles_what_an_earlier_attempt_left_open():
    for text in ERRORS:
        if judge(filled(text)) is ErrorClass.ANSWERED and not is_local(text):
            assert all(name.startswith(("kv/", "protocol/")) for name in sent_errors()[text]), text


def test_every_error_that_steers_a_client_is_marked_as_the_nodes_own():
    """Rule S11. The errors that a connection makes itself are all tagged."""
    steering = (ErrorClass.NOT_APPLIED, ErrorClass.OPEN, ErrorClass.EXPIRED, ErrorClass.DONE)
    unmarked = [
        (text, name)
        for text, names in sent_errors().items()
        for name in names
        if judge(filled(text)) in steering
        and name.startswith(("kv/", "protocol/", "replica/", "server/auth/"))
        if text not in sent_errors(marked=True)
    ]
    assert unmarked == []


@pytest.mark.parametrize("after_an_open_one", [False, True])
def test_what_the_clerk_does_is_what_the_class_says(after_an_open_one):
    done = {text: what_is_done_after(text, after_an_open_one) for text in ERRORS if not is_local(text)}
    assert done == {text: CLASSES[ERRORS[text]][after_an_open_one].strip("`") for text in done}


def what_is_done_after(text, after_an_open_one):
    """Return what a Clerk does when a write gets this error: the name of what it raises, or "tries again"."""
    play = SessionPlay()
    call = play.opened()
    play.sends()
    if after_an_open_one:
        play.lost()
        play.sends()
    error_class = judge(filled(text))
    play.reply(b"-%b%b\r\n" % (b"" if error_class is ErrorClass.ANSWERED else b"tag ", filled(text)))
    if error_class is ErrorClass.REFUSED and after_an_open_one:
        assert play.sends() == ["ONCE id 1 1 OBJECT HELP"]
        play.reply(b"-tag %b\r\n" % SEQUENCE_REUSED.text)  # the earlier attempt has run
    if call.done:
        return type(call.error).__name__
    play.wait(1.0)  # both servers have failed, so it pauses
    return "tries again" if play.sends() else "waits"


def test_the_walk_finds_errors_in_all_their_forms():
    source = """
A = ErrorReply(b"ERR a")
def f(x): return ErrorReply(text=b"ERR b %b of %d" % x)
B = b"ERR c " + x
C = ErrorReply(B)
def g():
    text = b"ERR f"
    return ErrorReply(text)
def h():
    text = b"ERR g"
    return ErrorReply(text.translate(table) + str(h).encode())
def i(): return ErrorReply(f"ERR {h} h".encode())
transport.write(b"-ERR d\\r\\n")
self.error = b"e: " + problem
"""
    found = ["a", "b … of …", "c …", "d", "e: …", "f", "g…", "… h"]
    assert sorted(texts_of(source)) == [f"ERR {text}" for text in found]
