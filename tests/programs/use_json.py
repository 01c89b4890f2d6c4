"""redis-py's JSON commands, with both kinds of paths, in RESP2 and in its default protocol."""

from redis import Redis, ResponseError

from programs.place import URL

SHOP = {
    "name": "Zoë's",
    "open": True,
    "owner": None,
    "visits": 2**53 + 1,
    "tags": ["books"],
    "stock": [
        {"title": "Atlas", "price": 30.5},
        {"title": "Poems", "price": 8},
        {"title": "Maps", "price": 12},
    ],
}


def refused(call, *arguments):
    try:
        call(*arguments)
    except ResponseError:
        return True
    return False


def use(redis):
    json, key, other = redis.json(), "shop", "other"
    assert json.set(key, "$", SHOP)
    assert json.get(key) == SHOP
    assert json.get(key, "$") == [SHOP]
    assert redis.type(key) == "ReJSON-RL"
    assert json.get(other) is None
    assert not json.set(key, "$", {}, nx=True)
    assert not json.set(key, "$.phone", "1", xx=True)
    assert json.get(key, ".name") == "Zoë's"
    assert json.get(key, "$.missing") == []
    assert json.get(key, "$..price") == [30.5, 8, 12]
    assert json.get(key, "$.stock[-1].title") == ["Maps"]
    assert json.get(key, "$.stock[0:2].title") == ["Atlas", "Poems"]
    assert json.get(key, "$.stock[?(@.price < 20 && @.price > 10)].title") == ["Maps"]
    assert json.get(key, "$.open", "$.owner") == {"$.open": [True], "$.owner": [None]}

    assert json.numincrby(key, "$.stock[*].price", 2) == [32.5, 10, 14]
    assert json.arrappend(key, "$.tags", "maps", "art") == [3]
    assert json.arrinsert(key, "$.tags", 0, "new") == [4]
    assert json.arrindex(key, "$.tags", "maps") == [2]
    assert json.arrtrim(key, "$.tags", 1, 2) == [2]
    assert json.arrlen(key, "$.tags") == [2]
    assert json.arrlen(key, "$.name") == [None]
    assert json.strappend(key, " II", "$.stock[0].title") == [8]
    assert json.toggle(key, "$.open") == [0]
    assert json.merge(key, "$", {"visits": None, "address": {"city": "Graz"}})
    assert sorted(json.objkeys(key, "$")[0]) == ["address", "name", "open", "owner", "stock", "tags"]
    assert json.delete(key, "$.stock[?(@.price > 30)]") == 1
    assert json.clear(key, "$.tags") == 1
    assert json.get(key, "$.stock[*].title") == ["Poems", "Maps"]
    assert json.get(key, "$.tags") == [[]]

    assert refused(json.set, other, "$.deep", 1), "a new key was made at a path other than the root"
    assert refused(redis.execute_command, "JSON.SET", key, "$", "{broken")
    assert refused(redis.get, key)
    assert redis.expire(key, 100)
    assert json.set(key, "$.name", "Max's")
    assert 0 < redis.ttl(key) <= 100
    with redis.pipeline() as both:
        both.json().set(other, "$", {"name": "Kiosk"})
        both.json().set(key, "$.address.city", "Linz")
        both.execute()
    assert json.mget([key, other, "none"], "$.name") == [["Max's"], ["Kiosk"], None]
    assert json.delete(other) == 1
    assert redis.delete(key, other) == 1


def main():
    for protocol in {"protocol": 2}, {}:
        use(Redis.from_url(URL, decode_responses=True, **protocol))
