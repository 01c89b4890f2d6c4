"""Splits a local cluster, and reads its nodes' HTTP ports."""

from __future__ import annotations

import json
import urllib.request

from balsadb.cli.shard.split import Split
from balsadb.client.config.credentials import make_credentials
from balsadb.client.tools.contact import Contact
from balsadb.testing import LocalCluster


def split(home: LocalCluster, name: str, database: int) -> None:
    """Move a database to the nodes of `home.start_shard(name)`."""
    password = None if home.password_file is None else home.password_file.read_text().strip()
    contact = Contact(",".join(home.servers), make_credentials(None, password))
    Split(contact, name, [database], len(home.shards[name].nodes), 60).run(dry_run=False, force=True)


def page_of(cluster: LocalCluster, path: str) -> str:
    with urllib.request.urlopen(f"http://{cluster.nodes[1].http_address}{path}", timeout=30) as page:
        return page.read().decode()


def status_of(cluster: LocalCluster) -> dict:
    return json.loads(page_of(cluster, "/status"))
