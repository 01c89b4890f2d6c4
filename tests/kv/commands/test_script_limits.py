"""The limits on scripts that depend on the feature level."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.lua import Host, Library, Script
from balsadb.lua.runtime.limits import SCRIPT_MEMORY, SCRIPT_STEPS
from balsadb.protocol.errors import CommandFailed
from kv.conftest import Fed

EMPTY = b"""local prefix, results, count = 'rq:job:', 'rq:results:', 0
while true do
  local id = redis.call('lpop', KEYS[1])
  if id == false then break end
  redis.call('del', prefix .. id, results .. id)
  redis.call('del', prefix .. id .. ':dependents')
  count = count + 1
end
return count"""


def test_the_budget_suffices_to_delete_a_queue_of_500_000_jobs(fed):
    """Steps and memory grow linearly, so a five-hundredth of the jobs and of the budgets will do."""
    ids = [b"%036d" % number for number in range(1_000)]
    fed.batch(f"CONFIG.SET script-max-steps {SCRIPT_STEPS // 500}", [b"RPUSH", b"q", *ids])
    fed.do(f"CONFIG.SET script-max-memory {SCRIPT_MEMORY // 500}")
    fed.batch(*([b"HSET", b"rq:job:" + one, b"status", b"queued"] for one in ids))
    assert fed.do([b"EVAL", EMPTY, b"1", b"q"]) == 1_000


@pytest.mark.parametrize(
    ("level", "reply"), [(3, "-ERR string exceeds maximum"), (4, "+OK"), (NEWEST, "+OK")]
)
def test_an_argument_may_be_as_long_as_a_value(level, reply):
    fed = Fed(level)
    assert fed.do([b"EVAL", b"return redis.call('SET', 'a', ('x'):rep(9e6))", b"0"]).startswith(reply)


def test_a_reply_may_be_as_long_as_that_of_a_command(fed):
    source = b"local s, t = ('x'):rep(1e6), {} for i = 1, 70 do t[i] = s end return t"
    assert len(fed.do([b"EVAL", source, b"0"])) == 70


@pytest.mark.parametrize(("level", "kept"), [(3, 0), (4, 1), (NEWEST, 1)])
def test_the_cache_holds_more_bytes_from_level_4_on(level, kept):
    fed = Fed(level)
    first = fed.do([b"EVAL", b"return redis.sha1hex(ARGV[1])", b"0", b"return 1"])
    fed.batch(
        [b"EVAL", b"return 1", b"0"], *([b"EVAL", b"--%d" % n + b"x" * 100_000, b"0"] for n in range(12))
    )
    assert fed.do([b"SCRIPT", b"EXISTS", first]) == [kept]


def test_a_script_that_was_compiled_at_level_4_is_too_long_when_the_log_is_replayed_at_level_3():
    fed = Fed(3)
    script = [b"EVAL", b"return 1 --" + b"x" * 200_000, b"0"]
    metadata, sequence = fed.machine.freeze().metadata, fed.sequence
    assert fed.batch("RAFT.LEVEL 4", script)[1] == 1
    fed.machine.restore(MemoryBackend(), metadata)
    fed.sequence = sequence
    assert "chunk has more than 131072 bytes" in fed.do(script)


def test_a_long_branch_costs_nothing_unless_it_is_taken_from_level_4_on():
    fed = Fed(3)
    body = (
        b"if #redis.call('ECHO', '') > 0 then return {1, 2, 3, 4, 5, 6, 7, 8, 9} end return os.clock() * 5e6"
    )
    library = b"#!lua name=a\nredis.register_function('f', function () %b end)" % body
    sha, _ = fed.batch([b"SCRIPT", b"LOAD", body], [b"FUNCTION", b"LOAD", library])
    calls = [b"EVALSHA", sha, b"0"], [b"EVAL", body, b"0"], "FCALL f 0"
    before = fed.batch(*calls)
    after = fed.batch("RAFT.LEVEL 4", *calls)[1:]
    assert min(old - new for old, new in zip(before, after, strict=True)) > 100


def test_a_dry_run_starts_no_long_compilation():
    scripts, host = Scripts(), Host()
    long = b"return 1" + b" " * 2_000
    sha = Script(long).sha
    scripts.load(((long, True),))  # as after a restart
    assert scripts.for_trial().read(b"return 1", host) is scripts.read(b"return 1", host)
    with pytest.raises(CommandFailed):
        scripts.for_trial().read(long, host)
    with pytest.raises(CommandFailed):
        scripts.for_trial().find(sha, host)
    assert scripts.find(sha, host) is scripts.for_trial().find(sha, host)
    libraries = Libraries((Library(b"#!lua name=a\nredis.register_function('f', function () end)").kept,))
    assert libraries.find(b"f", host, compiles=False) is None
    assert libraries.find(b"f", host) is libraries.find(b"f", host, compiles=False)
