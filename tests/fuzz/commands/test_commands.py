"""The state machine holds for some seeds, and the seeds reach every command."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST, UNSHARED
from balsadb.protocol.reply import ErrorReply
from balsadb.sim.commands import CALLABLE, CommandGenerator
from balsadb.sim.commands.generator import Form
from balsadb.sim.commands.syntax import draw_words
from fuzz.commands import machines
from fuzz.commands.seeds import describe, minimised, run_seed, run_steps
from fuzz.commands.steps import START_MS, Do, Step, is_read
from tiers import few

ALWAYS_REFUSED = {(b"SCRIPT", b"DEBUG"), (b"SCRIPT", b"KILL"), (b"FUNCTION", b"KILL")}
OF_SPREAD_DATABASES = {(b"SLOTS.READ",), (b"SLOTS.WRITE",)}
OF_CURSORS = {(b"FT.CURSOR",)}
"""A cursor is not replicated, and the fuzzer compares replicas."""
COVERING_SEEDS = 20
COVERING_CALLS = 2_000


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(100), 4))
def test_a_seed_finds_nothing(seed):
    result = run_seed(seed)
    assert result.error is None, describe(seed, result)


@pytest.mark.extra
@pytest.mark.slow
def test_every_command_of_the_table_is_drawn_and_succeeds():
    of_nodes = {
        (form.command.name, one.name)
        for form in CALLABLE
        for one in form.command.subcommands
        if one.level == UNSHARED
    }
    missing = {form.names for form in CALLABLE} - ALWAYS_REFUSED - OF_SPREAD_DATABASES - OF_CURSORS - of_nodes

    for seed in range(COVERING_SEEDS):
        generator, machine = CommandGenerator(random.Random(seed), (0, 1)), StateMachine([1])
        waiting = [[b"CONFIG.EVENTS", b"d"], [RAISE_LEVEL, b"%d" % NEWEST]]
        machine.observed.want(False, True)
        for _ in range(COVERING_CALLS if missing else 0):
            argv = waiting.pop() if waiting else generator.call()
            if is_read(argv):
                reply = machine.read(argv)
            else:
                index = machine.applied_index + 1
                payload = encode_batch(1, 1, index, [argv], (), NEWEST)
                [reply] = machine.apply_commands(index, 1, index, payload).replies
            generator.learn(argv, reply)
            waiting += generator.remedies()
            if not isinstance(reply, ErrorReply):
                missing -= {tuple(argv[:1]), tuple(argv[:2])}
    assert missing == set()


def test_a_new_command_needs_only_its_row_of_the_table():
    family = Family("hash")
    family.command("HNEW", -4, "9.0.0", "write", "2:RW update", "depth target [FAST | DEEP level]", "New")
    [command] = family.commands
    generator = CommandGenerator(random.Random(1), (0,))
    calls = [generator.call_of(Form(command, (b"HNEW",), command.syntax)) for _ in range(200)]
    assert {(len(argv), *argv[3:4]) for argv in calls} == {(3,), (4, b"FAST"), (5, b"DEEP")}
    assert sum(argv[2].startswith(b"hash") for argv in calls) > 150


@pytest.mark.parametrize(
    ("syntax", "expected"),
    [
        ("key [key ...] timeout", {"key key timeout"}),
        ("[NX | XX | IFEQ value]", {"", "NX", "XX", "IFEQ value"}),
        ("BEFORE | AFTER pivot", {"BEFORE pivot", "AFTER pivot"}),
        ("[EX seconds | KEEPTTL]", {"", "EX seconds", "KEEPTTL"}),
        ("[AGGREGATE SUM | MIN]", {"", "AGGREGATE SUM", "AGGREGATE MIN"}),
        ("key * | id field", {"key * field", "key id field"}),
        ("key group id | $", {"key group id", "key group $"}),
        ("BYRADIUS r M | KM | FT | MI | BYBOX w M | KM | FT | MI", {"BYRADIUS r unit", "BYBOX w unit"}),
        ("GET at | [SAT] SET | INCRBY by", {"GET at", "SET by", "INCRBY by", "SAT SET by", "SAT INCRBY by"}),
    ],
)
def test_a_syntax_is_read_as_the_documentation_means_it(syntax, expected):
    rng = random.Random(1)
    assert {" ".join(draw_words(syntax.encode(), rng, 2)) for _ in range(200)} == expected


@pytest.mark.extra
@pytest.mark.slow
def test_a_seed_draws_the_same_steps_each_time():
    assert run_seed(7).steps == run_seed(7).steps


def test_a_failure_is_cut_down_to_the_commands_that_it_needs(monkeypatch):
    encoded = machines.encoded
    monkeypatch.setattr(machines, "encoded", lambda reply: 1 / 0 if reply == b"bad" else encoded(reply))

    def entry(*lines):
        return Step(Do.ENTRY, tuple(line.encode().split() for line in lines), 0, START_MS)

    others = [entry(f"RPUSH l {number}") for number in range(20)]
    cause = entry("INCR n", "EXEC 3", "INCR n", "SET k bad", "INCR n")
    failed = run_steps([entry("RAFT.LEVEL 3"), *others, cause, *others, entry("GET k"), *others])
    assert failed.problem == "ZeroDivisionError"
    assert minimised(failed).steps == [entry("RAFT.LEVEL 3"), entry("EXEC 1", "SET k bad"), entry("GET k")]
