"""Prints the fuzzer's inputs for some seeds, each with all that nodes must agree on.

    PYTHONPATH=tests python -m fuzz.transcript FIRST_SEED COUNT

`fuzz.pythons` compares what different Pythons print.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterator
from pathlib import Path

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.search.indexes.text import lower_case
from balsadb.protocol.reply import Reply
from balsadb.resp.inline import split_arguments
from fuzz import code_points, json_texts, search_queries
from fuzz.commands.machines import encoded
from fuzz.commands.seeds import run_seed
from fuzz.commands.steps import START_MS
from fuzz.kit import Target
from fuzz.levels.large import GARBAGE, garbage_script
from fuzz.mutation import Mutator
from lua.programs import program

INPUTS = 150
"""Of each kind of text, for one seed."""
SHOWN_BYTES = 300
LUA_CASES = Path(__file__).parents[1] / "lua/cases"
LUA_TOKENS = (
    *b"""" ' \\ \\\\ [[ ]] [=[ -- ( ) { } .. ... end 0x 1e % , = #""".split(),
    b"\n",
    b"\r\n",
    b"\0",
)
LINES = (b'SET "a\\x41\\n b" \'c\\\'d\' e"f"', b"  GET \t''")
TEXTS = (
    "Red cats run, and running cats don't rest: red-red \\- cats\\",
    "Ünïcode ΣΊΣΥΦΟΣ İstanbul ǅ ẞ Ꞔ 𐐀 run",
    "red " * 7 + "cats " * 3 + "run",
)
INDEX = (
    b"FT.CREATE i PREFIX 1 doc SCHEMA w TEXT WEIGHT 0.1 x TEXT WEIGHT 0.7 y TEXT WEIGHT 0.3 t TAG n NUMERIC"
)
QUERIES = (b"red cats run rest", b"red|cats|run|rest|don", b"(red)=>{$weight: 0.3} ~cats ~run, AND -@t:{z}")
REDUCERS = b"REDUCE SUM 1 @x REDUCE AVG 1 @x REDUCE STDDEV 1 @x REDUCE QUANTILE 2 @x 0.5"


def brief(data: bytes) -> str:
    """Return the start of some bytes, and a hash of the rest."""
    rest = data[SHOWN_BYTES:]
    return repr(data[:SHOWN_BYTES]) + (hashlib.sha256(rest).hexdigest()[:16] if rest else "")


def line(argv: list[bytes], reply: Reply) -> str:
    return f"{brief(b' '.join(argv))} -> {brief(encoded(reply))}"


class Log:
    """A state machine at the newest level, which gets each command as an entry."""

    def __init__(self) -> None:
        self._machine = StateMachine([1])
        self.write(RAISE_LEVEL, b"%d" % NEWEST)

    def write(self, *argv: bytes) -> str:
        machine = self._machine
        index = machine.applied_index + 1
        payload = encode_batch(1, 1, index, [list(argv)], [], NEWEST)
        (reply,) = machine.apply_commands(index, 1, START_MS, payload, ()).replies
        return f"{line(list(argv), reply)} {machine.state.scripts.take_steps()} {machine.checksum}"

    def read(self, *argv: bytes) -> str:
        return line(list(argv), self._machine.read(list(argv)))


def damaged(seeds: tuple[bytes, ...], tokens: tuple[bytes, ...], seed: int) -> list[bytes]:
    mutator = Mutator(Target("transcript", str, seeds, tokens), seed)
    return [mutator.make() for _ in range(INPUTS)]


def commands(seed: int) -> Iterator[str]:
    """Run a seed of the state machine's fuzzer."""
    lines = []

    def watch(machines, step, replies):
        asked = b" ".join(word for argv in step.commands for word in argv)
        lines.append(f"{brief(asked)} -> {brief(b''.join(map(encoded, replies)))} {machines.warm.checksum}")

    result = run_seed(seed, watch)
    if result.error is not None:
        raise result.error
    yield from lines


def scripts(seed: int) -> Iterator[str]:
    """Run random programs, and damaged examples of the language and its libraries."""
    cases = [case for path in sorted(LUA_CASES.iterdir()) for case in path.read_bytes().split(b"\n---\n")]
    programs = [program(10 * seed + number).encode("latin-1") for number in range(10)]
    log = Log()
    log.write(b"CONFIG.SET", b"script-max-steps", b"1000000")
    for source in programs + damaged(tuple(cases), LUA_TOKENS, seed):
        yield log.write(b"EVAL", source, b"0")


def memory(seed: int) -> Iterator[str]:
    """Run scripts with garbage, and find the longest string that fits beside what each holds."""
    log = Log()
    log.write(b"CONFIG.SET", b"script-max-memory", b"1mb")
    name = list(GARBAGE)[seed % len(GARBAGE)]
    yield log.write(b"EVAL", garbage_script(name, 2**21), b"0")
    source = garbage_script(name, 200_000).replace(b"return {n,", b"return {#('x'):rep(ARGV[1]),")
    size = 0
    for bit in reversed(range(20)):
        text = log.write(b"EVAL", source, b"0", b"%d" % (size + 2**bit))
        size += 0 if "allocated more than" in text else 2**bit
    yield f"{name} leaves {size} bytes"


def searches(seed: int) -> Iterator[str]:
    """Index damaged texts, and search them with damaged queries and expressions."""
    log = Log()
    tokens = search_queries.TOKENS
    yield log.write(*INDEX.split())
    texts = damaged(tuple(text.encode() for text in TEXTS), tokens, seed)
    for number in range(20):
        w, x, y = texts[3 * number : 3 * number + 3]
        fields = b"w", w, b"x", x, b"y", y, b"t", w, b"n", b"%r" % (1.1**number / 7)
        yield log.write(b"HSET", b"doc%d" % number, *fields)
    for query in (*QUERIES, *damaged(QUERIES + search_queries.QUERIES, tokens, seed)):
        yield log.read(b"FT.SEARCH", b"i", query, b"NOCONTENT", b"WITHSCORES", *search_queries.PARAMETERS)
    for expression in damaged(search_queries.EXPRESSIONS, tokens, seed):
        start = b"FT.AGGREGATE", b"i", b"*", *search_queries.PARAMETERS, b"APPLY", expression, b"AS", b"x"
        yield log.read(*start)
        yield log.read(*start, b"GROUPBY", b"0", *REDUCERS.split())


def documents(seed: int) -> Iterator[str]:
    """Store damaged JSON texts, and follow damaged paths."""
    log = Log()
    for text in damaged(json_texts.TEXTS.seeds, json_texts.TEXTS.tokens, seed):
        yield log.write(b"JSON.SET", b"text", b"$", text)
    for path in damaged(json_texts.PATHS.seeds, json_texts.PATHS.tokens, seed):
        log.write(b"JSON.SET", b"document", b"$", json_texts.DOCUMENT)
        yield log.read(b"JSON.GET", b"document", path)
        yield log.write(b"JSON.NUMMULTBY", b"document", path, b"1.1")


def inline_commands(seed: int) -> Iterator[str]:
    for text in damaged(LINES, LUA_TOKENS, seed):
        yield f"{brief(text)} -> {split_arguments(text)}"


def main(first: int, count: int) -> None:
    print("lower case", brief(repr(lower_case()).encode()))
    for plane in range(code_points.PLANES):
        print("words of plane", plane, code_points.digest(plane))
    for seed in range(first, first + count):
        for kind in commands, scripts, memory, searches, documents, inline_commands:
            for text in kind(seed):
                print(f"seed {seed} {kind.__name__} {text}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
