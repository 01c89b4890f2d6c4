"""An import does not count on what it has written or compared before a standby took over."""

import json
import signal

import pytest
import redis as redis_py

from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError
from balsadb.migration import files
from balsadb.migration.live import importing
from balsadb.migration.live.importer import Importer
from balsadb.migration.live.login import Login
from balsadb.migration.live.source import Source
from balsadb.migration.selection import EVERYTHING
from balsadb.migration.target import Target
from balsadb.testing import LocalCluster
from e2e.migration.made_files import rdb, select, text
from e2e.migration.migrating import PATIENCE_SECONDS, url_of
from e2e.test_recover import balsadb

pytestmark = [pytest.mark.slow, pytest.mark.extra]


class Sites:
    """One voter, and a standby that has stopped."""

    def __init__(self, cluster):
        self.cluster, self.standby = cluster, cluster.join(2)
        cluster.wait_ready()
        self.contact = Contact(",".join(cluster.servers))

    def read(self, database, key):
        url = f"redis://{self.standby.client_address}/{database}"
        with redis_py.Redis.from_url(url, socket_timeout=PATIENCE_SECONDS) as client:
            return client.get(key)

    def take_over(self):
        self.cluster.kill(1)
        word = json.loads(balsadb("recover", self.standby.data_dir, "--json").stdout)["confirm"]
        assert balsadb("recover", self.standby.data_dir, "--confirm", word).returncode == 0
        self.cluster.start(2)

    def take_over_after(self, monkeypatch, kind, name):
        """Stop the standby now, and let it take over after the first call of a method."""
        assert self.read(0, "key") is None
        self.cluster.stop(2)
        method = getattr(kind, name)

        def call(*arguments):
            monkeypatch.setattr(kind, name, method)
            result = method(*arguments)
            self.take_over()
            return result

        monkeypatch.setattr(kind, name, call)


@pytest.fixture
def sites():
    with LocalCluster(1, node_settings={2: {"standby": True}}) as cluster:
        yield Sites(cluster)


def test_the_import_of_a_file_fails_and_can_be_continued(sites, tmp_path, monkeypatch, capsys):
    path = tmp_path / "dump.rdb"
    path.write_bytes(rdb(select(1), text("early", b"1"), select(2), text("late", b"2")))
    sites.take_over_after(monkeypatch, Target, "write")

    with pytest.raises(ClientError, match="restored or recovered"):
        files.import_file(str(path), sites.contact, PATIENCE_SECONDS, False)
    assert "0 of 2 keys are known to be here" in capsys.readouterr().err

    assert files.import_file(str(path), sites.contact, PATIENCE_SECONDS, True)
    assert (sites.read(1, "early"), sites.read(2, "late")) == (b"1", b"2")


def test_a_comparison_is_repeated(sites, old, monkeypatch, capsys):
    old.set("key", "value")
    sites.take_over_after(monkeypatch, Importer, "compare")

    source, target = Source(Login.of(url_of(old)), PATIENCE_SECONDS), Target(sites.contact, PATIENCE_SECONDS)
    assert importing.import_(source, target, EVERYTHING, False, False)
    assert "restored or recovered meanwhile. Comparing again" in capsys.readouterr().out
    assert sites.read(0, "key") == b"value"


def test_an_import_that_follows_copies_again_what_was_lost(sites, old, monkeypatch):
    old.set("key", "value")
    sites.take_over_after(monkeypatch, Importer, "compare")
    in_step = []

    def announce(line):
        if line.startswith("In step"):
            in_step.append(line)
            old.set("other", "value")
            if len(in_step) == 2:
                assert sites.read(0, "key") == b"value"
                signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(importing, "_announce", announce)
    source, target = Source(Login.of(url_of(old)), PATIENCE_SECONDS), Target(sites.contact, PATIENCE_SECONDS)
    assert importing.import_(source, target, EVERYTHING, False, True)
    assert len(in_step) == 2
