"""Until an upgrade is finished, an error that the new level avoids says so."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.features import LENIENT, TRANSPARENT
from balsadb.kv.protocol.reply import ErrorReply
from kv.conftest import Fed
from server.client_rig import Rig

HINT = b" (garbage counts until `balsadb upgrade finish`)"


@pytest.fixture(scope="module")
def error() -> ErrorReply:
    text = Fed(TRANSPARENT).do([b"EVAL", b"for i = 1, 600 do local s = ('x'):rep(1e6) end", b"0"])
    assert "allocated more than" in text
    assert "finish" not in text
    return ErrorReply(text[1:].encode())


def sent(level: int, commands: bytes, reply) -> bytes:
    rig = Rig()
    rig.level = level
    connection, transport = rig.connect()
    connection.data_received(commands)
    while rig.requests:
        rig.answer(reply)
    return bytes(transport.sent)


@pytest.mark.parametrize("command", [b"EVAL s 0", b"EVAL_RO s 0", b"FCALL f 0", b"ONCE 1 1 0 EVAL s 0"])
@pytest.mark.parametrize("count", [1, 2])
def test_a_script_over_the_limit_names_the_remedy(error, command, count):
    assert sent(TRANSPARENT, (command + b"\r\n") * count, error) == b"-%b%b\r\n" % (error.text, HINT) * count


@pytest.mark.parametrize("command", [b"EVAL s 0", b"EVAL_RO s 0"])
@pytest.mark.parametrize("count", [1, 2])
def test_so_does_one_in_a_transaction_whose_stored_reply_stays(error, command, count):
    stored = [1, error]
    commands = b"MULTI\r\nGET k\r\n%b\r\nEXEC\r\n" % command * count
    assert sent(TRANSPARENT, commands, stored).count(error.text + HINT + b"\r\n") == count
    assert stored == [1, error]


def test_other_errors_and_the_new_level_get_no_hint(error):
    assert sent(LENIENT, b"EVAL s 0\r\n", error) == b"-%b\r\n" % error.text
    assert sent(TRANSPARENT, b"EVAL s 0\r\n", ErrorReply(b"ERR other")) == b"-ERR other\r\n"
