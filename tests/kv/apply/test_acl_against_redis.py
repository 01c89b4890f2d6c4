"""The same users in a real Redis and in the state machine: both must decide alike about every command.

Rules and commands are random. What a seed has found once it finds again.
"""

from __future__ import annotations

import random
import re
from time import time_ns

import hiredis
import pytest

from balsadb.kv.commands.spec import CATEGORIES, MODULE_CATEGORIES
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.protocol.features import UNSHARED
from balsadb.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.protocol.wrappers import RUN_AS
from balsadb.resp.decode import encode_command
from balsadb.resp.encode import encode_reply
from kv.commands.test_against_redis import DRAWN, SHARED, Draw, Redis, Upgraded, fits, is_read, parse, redis
from kv.old_batches import encode_batch

__all__ = ["redis"]
pytestmark = pytest.mark.slow

OF_REDIS = [one for one in CATEGORIES if one not in MODULE_CATEGORIES]
KNOWN = [name for name in SHARED if COMMANDS[name].level != UNSHARED]
"""Rights to the others are refused, since older members do not know them."""
PATTERNS = [b"~*", b"~a", b"~[a-c]", b"~{tag}*", b"~k*", b"%R~*", b"%R~a", b"%W~n", b"%RW~m", b"~?"]
OTHERS = [
    b"CONFIG GET x",
    b"CONFIG SET x y",
    b"CLIENT ID",
    b"CLIENT LIST",
    b"PING",
    b"AUTH x",
    b"INFO",
    b"MULTI",
]
OTHERS += [b"ACL LIST", b"ACL WHOAMI", b"COMMAND COUNT", b"EXEC", b"FLUSHALL", b"KEYS a", b"SCAN 0", b"TIME"]


def modifiers(draw: random.Random) -> list[bytes]:
    """Draw what is said of a user; `reset` first, so that it is all that counts."""
    words = [b"reset", b"on"]
    for _ in range(draw.randrange(8)):
        sign = draw.choice([b"+", b"+", b"-"])
        named = draw.choice(
            [b"config", b"config|get", b"client|id", *map(bytes.lower, draw.choices(KNOWN, k=3))]
        )
        words.append(sign + draw.choice([b"@all", b"@" + draw.choice(OF_REDIS), named, named]))
    words += draw.sample(PATTERNS[1:], draw.randrange(4)) or [b"allkeys"]
    return words


def plainly(answer: object) -> str:
    """Return a decision without the words that changed between Redis 7.0 and 7.2."""
    text = answer.decode("latin-1") if isinstance(answer, bytes) else str(answer)
    return re.sub(r"^(This user|User \w+) has", "user has", text)


@pytest.mark.parametrize("seed", range(4))
def test_a_user_may_do_here_what_it_may_do_in_redis(redis, seed):
    draw, ours = Draw(3000 + seed), Upgraded()
    decided = set()
    for _ in range(60):
        words = modifiers(draw.random)
        assert redis.ask([[b"ACL", b"SETUSER", b"alice", *words]]) == b"+OK\r\n", words
        assert ours.ask([[b"ACL.SETUSER", b"salt", b"alice", *words]], []) == [Status(b"OK")], words
        for _ in range(30):
            name = draw.random.choice(DRAWN)
            argv = (
                [name, *draw.arguments(name)]
                if draw.random.random() < 0.8
                else draw.random.choice(OTHERS).split()
            )
            # An empty key fits no pattern of a Redis user, though KEYS * finds it; and a NUL ends answers.
            if not fits(argv) or b"" in argv or b"\0" in b"".join(argv):
                continue
            theirs = parse(redis.ask([[b"ACL", b"DRYRUN", b"alice", *argv]]))
            mine = ours.machine.read([b"ACL.DRYRUN", b"alice", *argv])
            assert not isinstance(mine, ErrorReply)
            mine = mine.text if isinstance(mine, Status) else mine
            assert plainly(mine) == plainly(theirs), (words, argv)
            decided.add(plainly(mine).split("'")[0])
    assert len(decided) == 3


def some_words(draw: random.Random, name: bytes) -> list[bytes]:
    """Draw a command with keys and channels where its specifications say, and ones everywhere else."""
    command = COMMANDS[name]
    if command.subcommands:
        subcommand = draw.choice(command.subcommands)
        argv = [name, subcommand.name] + [b"1"] * (abs(subcommand.arity) - 2)
    else:
        argv = [name] + [b"1"] * (abs(command.arity) - 1 + draw.randrange(2) * (command.arity < 0))
    for spec in command.specs:
        if spec.keyword:
            argv += [spec.keyword, b"1", b"1", b"1", b"1"]
        elif spec.counted:
            argv += [b"1"] * (spec.first + 3 - len(argv))
            argv[spec.first] = b"2"
        for place in spec.places(argv):
            if place < len(argv):
                argv[place] = draw.choice([b"a", b"b", b"k1", b"n"])
    if command.group == b"pubsub" and not command.subcommands and len(argv) > 1:
        argv[1] = draw.choice([b"a", b"b", b"k*"])
    return argv


@pytest.mark.parametrize("name", KNOWN, ids=bytes.decode)
def test_rights_to_every_command_are_those_of_redis(redis, name):
    """Whatever its keys are, and however it uses them."""
    if parse(redis.ask([[b"COMMAND", b"INFO", name]])) == [None]:
        pytest.skip("this Redis does not know it")
    draw, ours = random.Random(name.decode()), Upgraded()
    for _ in range(40):
        words = [b"reset", b"on", b"+@all", *draw.sample(PATTERNS[1:], draw.randrange(4))]
        words += draw.sample([b"&a", b"&k*", b"&?"], draw.randrange(3))
        assert redis.ask([[b"ACL", b"SETUSER", b"alice", *words]]) == b"+OK\r\n", words
        assert ours.ask([[b"ACL.SETUSER", b"salt", b"alice", *words]], []) == [Status(b"OK")], words
        argv = some_words(draw, name)
        if name == b"PFMERGE" and len(argv) == 2:
            continue  # Redis takes its only key for none, and lets any user write it
        theirs = parse(redis.ask([[b"ACL", b"DRYRUN", b"alice", *argv]]))
        mine = ours.machine.read([b"ACL.DRYRUN", b"alice", *argv])
        if not isinstance(mine, ErrorReply) and not isinstance(theirs, Exception):
            mine = mine.text if isinstance(mine, Status) else mine
            assert plainly(mine) == plainly(theirs), (words, argv)


class Users(Upgraded):
    """A state machine that is asked by users."""

    def ask_as(self, user: bytes, argv: list[bytes]) -> Reply:
        account = self.machine.users.get(user)
        born = 0 if account is None else account.user.born
        index = self.machine.applied_index + 1
        if is_read(argv):
            return self.machine.read([RUN_AS, user, b"%d" % born, b"0", *argv])
        payload = encode_batch(1, 1, index, [argv], [Caller(0, 1, user, born)])
        [reply] = self.machine.apply_commands(index, 1, time_ns() // 1_000_000, payload).replies
        return reply


class Client(Redis):
    """A connection whose user may lose the right to anything."""

    def ask_one(self, argv: list[bytes]) -> bytes:
        """Send a command and return its reply as it came."""
        self._socket.sendall(encode_command(argv))
        got, reader = b"", hiredis.Reader()
        while True:
            piece = self._socket.recv(1 << 20)
            assert piece, got
            got += piece
            reader.feed(piece)
            if reader.gets() is not False:
                return got


def said(reply: bytes) -> str:
    """Return an answer; a refusal for want of rights without the words that Redis has changed since 7.0."""
    text = reply.decode("latin-1")
    if not text.startswith("-NOPERM"):
        return text
    command = re.search(r"run the '(.+)' command", text)
    return "no right to " + ("a key" if command is None else command[1])


@pytest.mark.oracle
@pytest.mark.parametrize("seed", range(4))
def test_random_users_get_the_answers_of_redis(redis, redis_port, seed):
    """Word by word their rights change, while they are at work with the same keys."""
    draw, ours, refused, done = Draw(4000 + seed), Users(), 0, 0
    names = [b"alice", b"bob"]
    for name in names:
        first = [name, b"reset", b"on", b"nopass", b"~*", b"+@all"]
        assert redis.ask([[b"ACL", b"SETUSER", *first]]) == b"+OK\r\n"
        assert ours.ask([[b"ACL.SETUSER", b"salt", *first]], []) == [OK]
    theirs = {name: Client(redis_port) for name in names}
    try:
        for name, connection in theirs.items():
            assert connection.ask_one([b"AUTH", name, b"any"]) == b"+OK\r\n"
        for _ in range(1_500):
            name = draw.random.choice(names)
            if draw.random.random() < 0.15:
                word = draw.random.choice([*modifiers(draw.random)[2:], b"resetkeys", b"+@all"])
                if word == b"%R~*":
                    continue  # Redis refuses it after ~*, though it says nothing new
                expected = redis.ask([[b"ACL", b"SETUSER", name, word]])
                [reply] = ours.ask([[b"ACL.SETUSER", b"salt", name, word]], [])
                assert encode_reply(reply, False) == expected, word
            argv = draw.command()
            if b"\0" in b"".join(argv) or b"" in argv or not fits(argv):
                continue
            answer = said(encode_reply(ours.ask_as(name, argv), False))
            assert answer == said(theirs[name].ask_one(argv)), (name, argv)
            refused += answer.startswith("no right")
            done += 1
    finally:
        for connection in theirs.values():
            connection.close()
    assert done // 10 < refused < done * 9 // 10
