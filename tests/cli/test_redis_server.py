"""The advice for flags of redis-server, and for a redis.conf."""

from __future__ import annotations

import sys

import pytest

from balsadb.cli.main import main
from balsadb.cli.redis_server import refuse_redis_flags
from balsadb.errors import UsageError
from balsadb.server.config.file import read_config_file
from balsadb.settings import of_redis
from balsadb.settings.serve import SETTINGS

CONF = """# A comment
bind 127.0.0.1 -::1
PORT 6380
requirepass "hunter2 = secret"
masterauth hunter2
user alice on >hunter2
save 900 1
save 300 10
appendonly yes
maxmemory 2gb
cache-bytes 1GiB
unheard-of 1
"""


def refusal(*words: str) -> str:
    with pytest.raises(UsageError) as raised:
        refuse_redis_flags(words)
    return str(raised.value)


@pytest.mark.parametrize("start", [["serve"], ["redis-server"], []])
def test_all_flags_get_advice_at_once_and_no_password_is_shown(start):
    said = refusal(*start, "--port=6380", "--requirepass", "hunter2", "--save 60 1", "--appendonly", "yes")
    _, port, password, persistence = said.split("\n")
    assert port == "--port: use --listen 127.0.0.1:6380 (0.0.0.0 in a container)"
    assert password.startswith("--requirepass: use --password-file FILE")
    assert persistence.startswith("--save, --appendonly: not needed")
    assert "hunter2" not in said


def test_the_program_and_its_file_get_advice():
    assert refusal("redis-server", "--maxmemory", "1gb") == "write serve in place of redis-server"
    assert "--config /etc/redis.conf" in refusal("serve", "/etc/redis.conf")


@pytest.mark.parametrize(
    "line",
    [
        "",
        "--version",
        "serve --maxmemory 1gb --cluster-enabled no --config node.conf",
        "serve --data-dir --port",
        "serve --port 1 --help",
        "serve --lisen x",
        "demo --dir x",
        "get --timeout 1 a.conf",
    ],
)
def test_other_command_lines_are_left_to_the_parser(line):
    refuse_redis_flags(line.split())


def test_the_command_ends_with_status_2(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["balsadb", "serve", "--insecure", "--dir", "/data"])
    monkeypatch.setattr("balsadb.cli.main.open_standard_streams", lambda: None)
    with pytest.raises(SystemExit) as raised:
        main()
    assert raised.value.code == 2
    assert "--dir: use --data-dir" in capsys.readouterr().err


def test_each_line_of_a_redis_conf_gets_advice(tmp_path):
    (tmp_path / "redis.conf").write_text(CONF)
    with pytest.raises(UsageError) as raised:
        read_config_file(tmp_path / "redis.conf")
    advice = dict(line.split(": ", 1) for line in str(raised.value).split("\n")[1:])
    assert advice["port"] == 'use listen = "127.0.0.1:6380" (0.0.0.0 in a container)'
    assert advice["maxmemory"] == 'use maxmemory = "2gb"'
    assert advice["cache-bytes"] == 'use cache-bytes = "SIZE"'
    assert advice["save, appendonly"].startswith("not needed")
    assert "ACL SETUSER" in advice["user"]
    assert advice["unheard-of"] == "no such setting"
    assert "hunter2" not in str(raised.value)


def test_a_key_of_redis_in_toml_gets_advice(tmp_path):
    (tmp_path / "node.toml").write_text("maxclients = 99")
    with pytest.raises(UsageError, match='use max-clients = "99"'):
        read_config_file(tmp_path / "node.toml")


def test_advice_names_only_settings_that_exist():
    assert {ours.name for ours in of_redis._OURS.values()} <= SETTINGS.keys()
