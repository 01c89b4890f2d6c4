"""The CONFIG.SET that may end a logged transaction."""

from __future__ import annotations

from balsadb.kv.protocol.batch_types import Caller
from kv.conftest import Fed, words

TRANSACTION = "EXEC 2", "SET k v", "CONFIG.SET maxmemory-policy allkeys-lru"


def policy(fed: Fed) -> bytes:
    return fed.machine.state.settings.shown[b"maxmemory-policy"]


def test_it_runs_from_level_5_on(fed):
    assert (fed.batch(*TRANSACTION), policy(fed)) == ([["+OK", "+OK"]], b"allkeys-lru")
    older = Fed(4)
    [[_, refusal]] = older.batch(*TRANSACTION)
    assert (refusal.startswith("-ERR unknown command"), policy(older)) == (True, b"noeviction")


def test_it_does_not_run_if_the_transaction_is_rolled_back(fed):
    fed.batch("CONFIG.SET maxmemory 1", "SET full yes")
    [refusal] = fed.batch(*TRANSACTION)
    assert (refusal[:4], policy(fed)) == ("-OOM", b"noeviction")


def test_it_needs_the_permission_at_its_place_in_the_log(fed):
    [[_, refusal]] = fed.propose([*map(words, TRANSACTION)], callers=[Caller(0, 3, b"deleted", 1)])
    assert (refusal[0], policy(fed)) == ("-", b"noeviction")


def test_a_script_can_t_call_it(fed):
    assert fed.do([b"EVAL", b"return redis.call('CONFIG.SET', 'maxmemory', 1)", b"0"]).startswith("-ERR")
