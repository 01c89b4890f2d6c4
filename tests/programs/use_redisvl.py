"""redisvl: an index on hashes and one on JSON with every kind of query; the semantic cache; the router."""

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    CountQuery,
    FilterQuery,
    TextQuery,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.redis.utils import array_to_buffer
from redisvl.utils.vectorize import CustomVectorizer

from kit.waiting import wait_until
from programs.embedding import DIMENSIONS, close, distance, embed
from programs.place import URL

PARIS, OSLO = "2.35,48.85", "10.75,59.91"
GOODS = [
    ("a", "red running shoes", "foot-wear", 80, PARIS),
    ("b", "blue running shoes with soft soles", "foot-wear", 120, OSLO),
    ("c", "red wool scarf", "Winter Clothes", 25.5, OSLO),
    ("d", "green garden hose", "garden", 15, PARIS),
]
QUESTION = "red running shoes"


def queries(storage, algorithm):
    name = storage
    vector = {"dims": DIMENSIONS, "algorithm": algorithm, "distance_metric": "cosine", "datatype": "float32"}
    fields = [
        {"name": "sku", "type": "tag"},
        {"name": "title", "type": "text"},
        {"name": "kind", "type": "tag"},
        {"name": "price", "type": "numeric", "attrs": {"sortable": True}},
        {"name": "shop", "type": "geo"},
        {"name": "vector", "type": "vector", "attrs": vector},
    ]
    schema = {"index": {"name": name, "prefix": name, "storage_type": storage}, "fields": fields}
    index = SearchIndex.from_dict(schema, redis_url=URL)
    assert not index.exists()
    index.create()
    pack = (lambda numbers: array_to_buffer(numbers, "float32")) if storage == "hash" else list
    rows = [
        dict(zip(("sku", "title", "kind", "price", "shop"), good, strict=False), vector=pack(embed(good[1])))
        for good in GOODS
    ]
    index.load(rows, id_field="sku")
    assert int(index.info()["num_docs"]) == 4 and name in index.listall()
    found = SearchIndex.from_existing(name, redis_url=URL).schema  # read back from FT.INFO
    assert (
        found.field_names == [field["name"] for field in fields]
        and found.fields["vector"].attrs.dims == DIMENSIONS
    )

    skus = lambda query: "".join(row["sku"] for row in index.query(query))  # noqa: E731
    for condition, by_price in [
        (Tag("kind") == "foot-wear", "ab"),
        (Tag("kind") == ["garden", "winter clothes"], "dc"),
        (Tag("kind") != "foot-wear", "dc"),
        ((Num("price") > 25.5) & (Num("price") <= 120), "ab"),
        ((Num("price") < 20) | (Text("title") == "wool scarf"), "dc"),
        (Text("title") % "run*", "ab"),
        (Geo("shop") == GeoRadius(10.7, 59.9, 50, "km"), "cb"),
    ]:
        assert skus(FilterQuery(condition, ["sku"], sort_by="price")) == by_price, f"{storage}: {condition}"
        assert index.query(CountQuery(condition)) == 2
    pages = index.paginate(FilterQuery(Num("price") > 0, ["sku"], sort_by="price"), page_size=3)
    assert [[row["sku"] for row in page] for page in pages] == [["d", "c", "a"], ["b"]]

    near = index.query(VectorQuery(embed(QUESTION), "vector", ["sku", "title"], num_results=3))
    assert [row["sku"] for row in near] == ["a", "b", "c"], near
    assert all(close(row["vector_distance"], distance(QUESTION, row["title"])) for row in near), near
    assert skus(VectorQuery(embed(QUESTION), "vector", ["sku"], Num("price") < 50, num_results=1)) == "c"
    assert skus(VectorRangeQuery(embed(QUESTION), "vector", ["sku"], distance_threshold=0.6)) == "ab"
    assert skus(TextQuery("red scarf", "title", return_fields=["sku"], stopwords=None)) == "ca"
    both = AggregateHybridQuery(
        "scarf", "title", embed("red wool"), "vector", return_fields=["sku"], stopwords=None
    )
    assert skus(both)[:2] == "ca"

    index.drop_documents("a")
    assert skus(VectorQuery(embed(QUESTION), "vector", ["sku"], num_results=1)) == "b", (
        "a deleted vector was found"
    )
    index.delete(drop=True)
    assert not index.exists() and not index.client.exists(index.key("b"))


def cache():
    more = {"vectorizer": CustomVectorizer(embed), "filterable_fields": [{"name": "user", "type": "tag"}]}
    answers = SemanticCache("cache", distance_threshold=0.2, redis_url=URL, **more)
    answers.store(
        "what is the capital of France", "Paris", metadata={"model": "none"}, filters={"user": "ada"}
    )
    (hit,) = answers.check("what is the capital city of France")
    assert (hit["response"], hit["metadata"]) == ("Paris", {"model": "none"}), hit
    assert not answers.check("how tall are giraffes")
    assert not answers.check("what is the capital of France", filter_expression=Tag("user") == "bob")
    answers.store("weather today", "rain", ttl=2)
    assert answers.check("weather today")
    wait_until(lambda: not answers.check("weather today"), seconds=6)
    answers.delete()


def router():
    routes = [
        Route(
            name="billing", references=["refund my invoice", "wrong invoice amount"], distance_threshold=0.5
        ),
        Route(name="login", references=["reset my password"], distance_threshold=0.5),
    ]
    route = SemanticRouter("router", routes, CustomVectorizer(embed), redis_url=URL)
    assert route("refund my last invoice").name == "billing" and route("password reset").name == "login"
    assert route("purple elephants dance").name is None
    route.delete()


def main():
    queries("hash", "hnsw")
    queries("json", "flat")
    cache()
    router()
