"""How long endless and heavy scripts take, and the longest time for which they can't be suspended.

    python benchmarks/long_scripts.py
    python benchmarks/long_scripts.py --only json --redis

The scripts run on a state machine without a server. Times are CPU time, so other work on the machine matters
little.
"""

from __future__ import annotations

import argparse
import json
import tempfile
import time
from pathlib import Path

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.lua.runtime.limits import SCRIPT_STEPS
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.server.runtime.memory import tune_garbage_collector
from harness import cpu_seconds, resp_call, run_main
from report import print_rows
from systems import Redis

LOOPS = {
    "empty": "",
    "function": "(function (a) return a end)(1)",
    "string.sub": "local s = ('abcdef'):sub(2, 3)",
    "string.byte": "string.byte('a')",
    "pairs": "for k in pairs(KEYS) do end",
    "pcall": "pcall(type, 1)",
    "cjson": "cjson.decode(cjson.encode({1, 2.5, 'a'}))",
    "GET": "redis.call('GET', 'a')",
    "ZADD": "n = n + 1 redis.call('ZADD', 'z', n, 'a')",
    "XADD": "redis.call('XADD', 's', 'MAXLEN', 100, '*', 'a', 'b')",
    "INCRBYFLOAT": "redis.call('INCRBYFLOAT', 'f', '1.5')",
    "new keys": "n = n + 1 redis.call('HSET', n, 'a', 'b')",
    "growing table": "n = n + 1 KEYS[n] = {}",
    "doubling string": "n = n .. n",
}
"""Bodies of endless loops."""
JSON_BYTES = 20_000_000
DOCUMENTS: dict[str, object] = {
    "objects": {"id": 123456, "name": "Ada Lovelace", "score": 12.5, "tags": ["a", "b"], "active": True},
    "numbers": 123456,
    "nested JSON": json.dumps({"to": "ada@example.com", "subject": "Welcome", "body": "Hello,\nAda"}),
}
"""Elements of a JSON array of `JSON_BYTES`."""
ROUND_TRIP = b"return #cjson.encode(cjson.decode(ARGV[1]))"
MILLION = "local t = {} for i = 1, 1e6 do t[i] = 'k' .. i * 7919 % 1000003 end "
HEAVY = {
    "table.sort of a million": MILLION + "table.sort(t)",
    "table.concat of a million": MILLION + "return #table.concat(t, ',')",
    "cmsgpack of a million": MILLION + "return #cmsgpack.unpack(cmsgpack.pack(t))",
    "a reply of a million": MILLION + "return t",
    "sha1hex of 128 MiB": "return redis.sha1hex(('x'):rep(2 ^ 27))",
    "compiling 2,000 functions": "local t = {} " + "t[#t + 1] = function (a) return a.b + 1 end\n" * 2_000,
}


class Stopwatch:
    """A state machine that notes the longest time between two chances to suspend a command."""

    def __init__(self, steps: int) -> None:
        self._machine = StateMachine([1])
        self._machine.meter.on_interval = self._lap
        self._last = self._longest = 0.0
        self._apply([b"RAFT.LEVEL", b"%d" % NEWEST])
        self._apply([b"CONFIG.SET", b"script-max-steps", b"%d" % steps])

    def measure(self, source: bytes, *arguments: bytes) -> list[str]:
        """Run a script, and return its seconds, longest stretch, steps and how it ended."""
        began = self._last = time.process_time()
        self._longest = 0.0
        reply = self._apply([b"EVAL", source, b"0", *arguments])
        self._lap()
        ending = reply.text.decode().partition(";")[0][-40:] if isinstance(reply, ErrorReply) else ""
        steps = self._machine.state.scripts.take_steps()
        return [f"{self._last - began:.2f}", f"{self._longest * 1e3:.0f}", f"{steps / 1e6:.1f}", ending]

    def _apply(self, command: list[bytes]) -> Reply:
        index = self._machine.applied_index + 1
        return self._machine.apply_commands(index, 1, index, encode_batch(1, 1, index, [command])).replies[0]

    def _lap(self) -> None:
        before, self._last = self._last, time.process_time()
        self._longest = max(self._longest, self._last - before)


def document(element: object) -> bytes:
    """Return a JSON array of about `JSON_BYTES`."""
    one = json.dumps(element, separators=(",", ":")).encode()
    return b"[%b]" % b",".join([one] * (JSON_BYTES // (len(one) + 1)))


def print_redis() -> None:
    """Print Redis' CPU time for each JSON document."""
    rows = []
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name, Redis(Path(name) / "redis") as redis:
        [pid] = redis.pids()["leader"]
        for kind, element in DOCUMENTS.items():
            before = cpu_seconds(pid)
            resp_call(redis.address, "EVAL", ROUND_TRIP, "0", document(element), seconds=60.0)
            rows.append([f"cjson: {kind}", f"{cpu_seconds(pid) - before:.2f}"])
    print_rows(f"Redis {redis.version}", ("s",), rows)


def main() -> int:
    """Run the benchmark."""
    parts = ["loops", "json", "heavy"]
    parser = argparse.ArgumentParser(description="Endless and heavy scripts.")
    parser.add_argument("--only", nargs="+", choices=parts, default=parts, help="which parts run")
    parser.add_argument("--steps", type=int, default=SCRIPT_STEPS, help="the budget (default that of a node)")
    parser.add_argument("--redis", action="store_true", help="also time cjson on Redis")
    options = parser.parse_args()
    tune_garbage_collector()
    rows = []
    for name, body in LOOPS.items() if "loops" in options.only else ():
        source = f"local n = 1 while true do {body} end".encode()
        rows.append([f"endless: {name}", *Stopwatch(options.steps).measure(source)])
    for name, element in DOCUMENTS.items() if "json" in options.only else ():
        rows.append([f"cjson: {name}", *Stopwatch(options.steps).measure(ROUND_TRIP, document(element))])
    for name, text in HEAVY.items() if "heavy" in options.only else ():
        rows.append([name, *Stopwatch(options.steps).measure(text.encode())])
    print_rows("script", ("s", "longest stretch, ms", "million steps and reads", "error"), rows)
    if options.redis:
        print_redis()
    return 0


if __name__ == "__main__":
    run_main(main)
