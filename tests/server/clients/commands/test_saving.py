"""SAVE and its siblings, as the scripts of Redis' operators use them."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.features import ROBUST
from kv.conftest import Fed


def test_they_answer_as_redis_does(ask):
    assert ask("SAVE") == "+OK"
    assert ask("BGSAVE") == ask("BGSAVE", "schedule") == "+Background saving started"
    assert ask("BGREWRITEAOF") == "+Background append only file rewriting started"
    assert ask("BGSAVE", "x") == "-ERR syntax error"
    assert ask("SAVE", "x") == "-ERR wrong number of arguments for 'save' command"


@pytest.mark.parametrize("command", ["SAVE", "BGSAVE"])
def test_a_script_that_waits_for_lastsave_to_change_ends(ask, node, command):
    now_ms, started = node.wall_ms(), ask("LASTSAVE")
    node.figures = lambda: {"backup_age_ms": node.wall_ms() - 1000 * started}
    ask(command)
    assert ask("LASTSAVE") == now_ms // 1000 > started
    for _ in range(3):  # within the same second
        ask(command)
    assert ask("LASTSAVE") == now_ms // 1000
    node.wall_ms = lambda: now_ms + 5_000
    assert ask("LASTSAVE") == now_ms // 1000 + 1
    assert b"rdb_last_save_time:%d\r\n" % started in ask("INFO", "persistence"), "that is about backups"


def test_scripts_at_level_4_do_not_know_the_new_name():
    assert Fed(ROBUST).do([b"EVAL", b"return redis.acl_check_cmd('BGREWRITEAOF')", b"0"]).startswith("-ERR")
