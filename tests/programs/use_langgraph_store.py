"""LangGraph's store of memories. Even its get and put are searches, so no index may lag."""

from langgraph.store.redis import RedisStore
from redis import Redis

from kit.waiting import wait_until
from programs.embedding import DIMENSIONS, close, distance, embed_all
from programs.place import URL

MEMORIES = {
    "food": "likes spicy noodle soup",
    "pet": "owns an old grey cat",
    "sport": "climbs rocks every weekend",
}


def use(store):
    ada, bob = ("users", "ada"), ("users", "bob")
    for key, text in MEMORIES.items():
        store.put(ada, key, {"text": text, "private": key == "pet"})
    store.put(bob, "food", {"text": "spicy noodle soup", "private": False})
    assert store.get(ada, "pet").value == {"text": MEMORIES["pet"], "private": True}
    assert store.get(bob, "pet") is None
    keys = lambda *where, **more: sorted(item.key for item in store.search(*where, **more))  # noqa: E731
    assert keys(ada) == ["food", "pet", "sport"] and keys(ada, filter={"private": True}) == ["pet"]
    assert len(keys(("users",))) == 4 and store.list_namespaces(prefix=("users",)) == [ada, bob]
    assert sorted(keys(ada, limit=2) + keys(ada, limit=2, offset=2)) == ["food", "pet", "sport"], (
        "pages overlap"
    )

    (best,) = store.search(
        ada, query="spicy noodle soup", limit=1
    )  # Bob's is nearer, but not in this namespace
    assert (best.namespace, best.key) == (ada, "food"), best
    assert close(best.score, 1 - distance("spicy noodle soup", MEMORIES["food"])), best.score

    for number in range(30):
        store.put(bob, "visits-2026.12", {"count": number}, index=False)
        assert store.get(bob, "visits-2026.12").value == {"count": number}, (
            "get did not see the put before it"
        )
    assert keys(bob) == ["food", "visits-2026.12"], "an overwritten item stayed"

    store.put(ada, "food", {"text": "prefers plain rice now"})
    (best,) = store.search(ada, query="prefers plain rice now", limit=1)
    assert best.key == "food" and close(best.score, 1), best
    store.delete(ada, "pet")
    assert store.get(ada, "pet") is None and keys(ada, query="grey cat") == ["food", "sport"]


def main():
    names = {"store_prefix": "items", "vector_prefix": "vectors"}
    index = {"dims": DIMENSIONS, "embed": embed_all, "fields": ["text"]}
    store = RedisStore(Redis.from_url(URL), index=index, **names)
    store.setup()
    use(store)
    store.put(("brief",), "code", {"text": "gone soon"}, ttl=2 / 60)
    assert len(store.search(("brief",), refresh_ttl=False)) == 1
    wait_until(lambda: not store.search(("brief",), refresh_ttl=False), seconds=6)
    store.store_index.delete(drop=True)
    store.vector_index.delete(drop=True)
