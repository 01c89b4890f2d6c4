"""All that a server holds, read by plain commands and without any code of the import."""

import redis as redis_py


def raw(port, database=0):
    """Return a client whose replies are as the server sends them."""
    client = redis_py.Redis(port=port, db=database, protocol=2, socket_timeout=120)
    client.response_callbacks.clear()
    return client


def contents(*ports):
    """Return the keys and functions of one server, or of the shards of a cluster."""
    found = {}
    for port in ports:
        with raw(port) as client:
            names = client.execute_command("INFO", "keyspace").decode().split()
            for library in map(_named, _optional(client.execute_command, [], "FUNCTION", "LIST", "WITHCODE")):
                found["function", library[b"library_name"]] = library[b"library_code"]
        for database in [int(name[2:].partition(":")[0]) for name in names if name.startswith("db")]:
            with raw(port, database) as client:
                ask = client.execute_command
                for key in _scan(ask, "SCAN"):
                    kind = ask("TYPE", key)
                    found[database, key] = kind, _expiry(ask, key), _READERS[kind](ask, key)
    return found


def _optional(ask, default, *command):
    try:
        return ask(*command)
    except redis_py.ResponseError as error:
        if "unknown command" not in str(error):
            raise
        return default


def _scan(ask, *command):
    cursor, found = ask(*command, 0, "COUNT", 500)
    while cursor != b"0":
        cursor, more = ask(*command, cursor, "COUNT", 500)
        found += more
    return found


def _named(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def _expiry(ask, key):
    """Return it in minutes, since Redis 6.2 tells only what is left. Tests set whole minutes."""
    left_ms = ask("PTTL", key)
    return None if left_ms < 0 else round((int(ask("TIME")[0]) + left_ms / 1000) / 60)


def _list(ask, key):
    return [one for at in range(0, ask("LLEN", key), 500) for one in ask("LRANGE", key, at, at + 499)]


def _hash(ask, key):
    values = _named(_scan(ask, "HSCAN", key))
    fields, times = list(values), []
    for at in range(0, len(fields), 500):
        some = fields[at : at + 500]
        times += _optional(ask, [-1] * len(some), "HPEXPIRETIME", key, "FIELDS", len(some), *some)
    return {field: (values[field], time) for field, time in zip(fields, times, strict=True)}


def _stream(ask, key):
    groups = {}
    for group in map(_named, ask("XINFO", "GROUPS", key)):
        name = group[b"name"]
        pending = [(id, who, times) for id, who, _, times in ask("XPENDING", key, name, "-", "+", 100_000)]
        consumers = {_named(one)[b"name"] for one in ask("XINFO", "CONSUMERS", key, name)}
        groups[name] = group[b"last-delivered-id"], pending, consumers
    return ask("XRANGE", key, "-", "+"), _named(ask("XINFO", "STREAM", key))[b"last-generated-id"], groups


_READERS = {
    b"string": lambda ask, key: ask("GET", key),
    b"list": _list,
    b"set": lambda ask, key: set(_scan(ask, "SSCAN", key)),
    b"zset": lambda ask, key: {m: float(score) for m, score in _named(_scan(ask, "ZSCAN", key)).items()},
    b"hash": _hash,
    b"stream": _stream,
    b"ReJSON-RL": lambda ask, key: ask("JSON.GET", key),
}
