"""Walrus: containers, a model that is found by its fields, a rate limit."""

from walrus import Database, IntegerField, Model, TextField

from programs.place import DATABASE, HOST, PORT

database = Database(host=HOST, port=PORT, db=DATABASE)


class Person(Model):
    __database__ = database
    name = TextField(index=True)
    age = IntegerField(index=True)


def main():
    database.Hash("h").update(a=1)
    assert database.Hash("h")["a"] == b"1"
    scores = database.ZSet("z")
    scores.add({"a": 1, "b": 2})
    assert scores[:1] == [b"a"]
    for name, age in (("ann", 30), ("bob", 40)):
        Person.create(name=name, age=age)
    assert [person.name for person in Person.query(Person.age > 35)] == ["bob"]
    limit = database.rate_limit("r", limit=2, per=60)
    assert [limit.limit("x") for _ in range(3)] == [False, False, True]
