"""LangChain's vector store with filters and scores, its semantic cache, and its chat history."""

from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from redisvl.query.filter import Tag

from programs.embedding import close, distance, embed, embed_all
from programs.place import URL

NOTES = {"buy oat milk": "home", "call the dentist": "home", "buy milk for the office": "work"}


class Words(Embeddings):
    embed_query, embed_documents = staticmethod(embed), staticmethod(embed_all)


def main():
    for storage in "hash", "json":
        schema = [{"name": "place", "type": "tag"}]
        store = RedisVectorStore(
            Words(),
            redis_url=URL,
            index_name=f"{storage}-notes",
            storage_type=storage,
            metadata_schema=schema,
        )
        store.add_texts(list(NOTES), [{"place": place} for place in NOTES.values()], ids=["a", "b", "c"])
        [(best, far)] = store.similarity_search_with_score("buy milk", k=1)
        assert best.page_content == "buy oat milk"
        assert close(far, distance("buy milk", "buy oat milk"))
        [best] = store.similarity_search("buy milk", k=1, filter=Tag("place") == "work")
        assert best.metadata["place"] == "work"
        assert len(store.max_marginal_relevance_search("buy milk", k=2)) == 2
        store.delete(["a"])
        assert len(store.similarity_search("buy milk", k=9)) == 2

    cache = RedisSemanticCache(Words(), redis_url=URL, distance_threshold=0.2)
    cache.update("what is the capital of France", "model", [Generation(text="Paris")])
    assert cache.lookup("what is the capital city of France", "model")[0].text == "Paris"
    assert cache.lookup("how tall are giraffes", "model") is None

    history = RedisChatMessageHistory("session-1", redis_url=URL)
    history.add_user_message("hello")
    history.add_ai_message("hello to you")
    assert [message.content for message in history.messages] == ["hello", "hello to you"]
    history.clear()
    assert not history.messages
