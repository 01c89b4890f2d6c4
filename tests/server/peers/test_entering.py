"""A node with `--shard` enters only a cluster that has added it."""

import asyncio
from types import SimpleNamespace

import pytest

from balsadb.server.peers import entering, joining


@pytest.mark.parametrize("members", [{"other:1": 7}, {"other:1": 15}, {"own:1": 10}])
def test_an_id_from_before_a_referral_is_given_up(monkeypatch, members):
    async def find():
        return SimpleNamespace(server="parent:1", members=members)

    monkeypatch.setattr(entering, "Discovery", lambda *_: SimpleNamespace(find=find))
    config = SimpleNamespace(join="home:1", name=None, shard="cache", id=15, peer_address="own:1")
    with pytest.raises(joining.RemovedError):
        asyncio.run(entering.find_cluster(config, None))
