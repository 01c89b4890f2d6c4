"""redis-py's search commands: queries, aggregation, an alias, and an index that follows every write."""

import struct

from redis import Redis, ResponseError
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest, Desc
from redis.commands.search.field import NumericField, TagField, TextField, VectorField
from redis.commands.search.index_definition import IndexDefinition
from redis.commands.search.query import Query

from kit.waiting import wait_until
from programs.place import URL

BOOKS = {
    "a": ("Running a small garden", "garden,how-to", "ada", 10, (0, 0)),
    "b": ("The garden runs wild", "garden,novel", "bob", 25, (3, 4)),
    "c": ("Small engines, repaired", "how-to", "ada", 40, (1, 1)),
}


def use(redis, name):
    prefix, index = name + ":", redis.ft(name)
    spot = VectorField("spot", "FLAT", {"TYPE": "FLOAT32", "DIM": 2, "DISTANCE_METRIC": "L2"})
    fields = [
        TextField("title"),
        TagField("tags"),
        TagField("author"),
        NumericField("price", sortable=True),
        spot,
    ]
    index.create_index(fields, definition=IndexDefinition(prefix=[prefix]))
    for key, (title, tags, author, price, at) in BOOKS.items():
        row = {
            "title": title,
            "tags": tags,
            "author": author,
            "price": price,
            "spot": struct.pack("<2f", *at),
        }
        redis.hset(prefix + key, mapping=row)

    def find(text, where=index, **parameters):
        found = where.search(Query(text).no_content().sort_by("price"), parameters or None)
        assert found.total == len(found.docs)
        return "".join(document.id.removeprefix(prefix) for document in found.docs)

    for text, by_price in {
        "*": "abc",
        "GARDEN small": "a",
        "the garden": "ab",  # a stop word
        "run": "ab",  # a stem
        "wild | repaired": "bc",
        "garden -wild": "a",
        '"small engines"': "c",
        '"engines small"': "",
        "gard*": "ab",
        "%gardan%": "ab",
        r"@tags:{how\-to}": "ac",
        "@tags:{novel | poems} @price:[25 +inf]": "b",
        "@price:[(10 (40]": "b",
    }.items():
        assert find(text) == by_price, text
    assert find("@author:{$who} @price:[$least +inf]", who="ada", least=20) == "c"
    page = index.search(Query("*").sort_by("price", asc=False).paging(1, 1).return_fields("title"))
    assert (page.total, [document.title for document in page.docs]) == (3, ["The garden runs wild"])
    nearest = Query("@tags:{garden}=>[KNN 2 @spot $at AS far]").sort_by("far").return_fields("far")
    found = index.search(nearest, {"at": struct.pack("<2f", 0, 1)})
    assert [float(document.far) for document in found.docs] == [1, 18], "L2 is the squared distance"

    request = AggregateRequest("*").group_by(
        "@author", reducers.count().alias("books"), reducers.sum("@price").alias("sum")
    )
    rows = index.aggregate(
        request.apply(mean="@sum / @books").filter("@books > 0").sort_by(Desc("@sum"))
    ).rows
    rows = [dict(zip(row[::2], row[1::2], strict=True)) for row in rows]
    assert [(row["author"], row["books"], row["mean"]) for row in rows] == [
        ("ada", "2", "25"),
        ("bob", "1", "25"),
    ], rows

    index.aliasadd(name + "-alias")
    assert find("wild", redis.ft(name + "-alias")) == "b"
    redis.hincrby(prefix + "a", "price", 90)
    assert find("*") == "bca"
    redis.hdel(prefix + "a", "tags")
    assert find("@tags:{garden}") == "b"
    redis.rename(prefix + "b", prefix + "d")
    redis.eval("redis.call('HSET', KEYS[1], 'title', 'Wild engines')", 1, prefix + "c")
    assert find("wild") == "dc"
    redis.set(prefix + "c", "no longer a hash")
    redis.pexpire(prefix + "d", 100)
    wait_until(lambda: index.search(Query("*").no_content()).total == 1, seconds=5)

    index.dropindex(delete_documents=True)
    assert redis.delete(prefix + "a", prefix + "c") == 1
    try:
        index.info()
    except ResponseError as error:
        assert any(
            words in str(error).lower() for words in ("unknown index", "no such index", "index not found")
        ), error
    else:
        raise AssertionError("the index is still there")


def main():
    use(Redis.from_url(URL, decode_responses=True, protocol=2), "resp2")
    use(Redis.from_url(URL, decode_responses=True), "default")
