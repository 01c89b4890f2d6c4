"""A command beyond the limits is skipped without being buffered, and the next one is parsed."""

import pytest

from balsadb.resp.decode import encode_command
from balsadb.resp.parser import ARGUMENT_TOO_LONG, COMMAND_TOO_LONG, TOO_MANY_ARGUMENTS, CommandParser

INNER = b"*1\r\n$3\r\nDEL\r\n"
CASES = [
    ([b"a"] * 5, TOO_MANY_ARGUMENTS),
    ([b"SET", INNER * 3, b"", INNER], ARGUMENT_TOO_LONG),
    ([b"SET", INNER, INNER, INNER], COMMAND_TOO_LONG),
]


@pytest.mark.parametrize(("command", "name"), CASES)
@pytest.mark.parametrize("size", [1, 2, 7, 1_000])
def test_the_commands_around_a_discarded_one_are_parsed(command, name, size):
    data = encode_command([b"PING"]) + encode_command(command) + encode_command([b"GET", b"k"])
    parser, parsed = CommandParser(4, 20, 30, discards=True), []
    for at in range(0, len(data), size):
        parsed += parser.feed(data[at : at + size])
        assert parser.buffered_bytes <= 40
    assert (parsed, parser.error, parser.at_boundary) == ([[b"PING"], [name], [b"GET", b"k"]], None, True)


@pytest.mark.parametrize("command", [command for command, _ in CASES])
def test_a_parser_that_takes_over_does_not_run_the_discarded_bytes(command):
    data = encode_command(command) + encode_command([b"PING"])
    for at in range(len(encode_command(command))):
        first = CommandParser(4, 20, 30, discards=True)
        assert first.feed(data[:at]) == []
        assert CommandParser().feed(first.unfinished() + data[at:])[1:] == [[b"PING"]]
