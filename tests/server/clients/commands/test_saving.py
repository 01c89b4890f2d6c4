"""SAVE and its siblings, as the scripts of Redis' operators use them."""

from __future__ import annotations

import pytest

from kv.conftest import Fed


@pytest.mark.parametrize("command", ["SAVE", "BGSAVE", "BGSAVE SCHEDULE"])
def test_a_save_that_writes_no_file_fails(ask, command):
    before = ask("LASTSAVE")
    assert "balsadb backup" in ask(*command.split())
    assert ask("LASTSAVE") == before


def test_they_answer_as_redis_does(ask, node):
    node.take_backup = lambda: True
    assert ask("BGSAVE") == ask("BGSAVE", "schedule") == "+Background saving started"
    assert ask("BGSAVE", "x") == "-ERR syntax error"
    assert ask("SAVE", "x") == "-ERR wrong number of arguments for 'save' command"
    node.figures = lambda: {"backups": "working"}
    assert ask("BGSAVE") == "-ERR Background save already in progress"
    assert ask("BGSAVE", "SCHEDULE") == "+Background saving scheduled"


def test_bgrewriteaof_compacts_the_log(ask, node):
    assert (ask("BGREWRITEAOF"), node.snapshots) == ("+Background append only file rewriting started", 1)


def test_scripts_at_level_4_do_not_know_the_new_name():
    assert Fed(4).do([b"EVAL", b"return redis.acl_check_cmd('BGREWRITEAOF')", b"0"]).startswith("-ERR")
