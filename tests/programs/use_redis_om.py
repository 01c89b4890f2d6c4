"""redis-om: models as hashes and as nested JSON, found by its expressions; an index made after the data."""

import datetime
import struct

from redis_om import (
    EmbeddedJsonModel,
    Field,
    HashModel,
    JsonModel,
    KNNExpression,
    Migrator,
    NotFoundError,
    get_redis_connection,
)
from redis_om import VectorFieldOptions as Vector

from kit.waiting import wait_until
from programs.embedding import DIMENSIONS, embed
from programs.place import URL

VECTOR = Vector.flat(
    type=Vector.TYPE.FLOAT32, dimension=DIMENSIONS, distance_metric=Vector.DISTANCE_METRIC.COSINE
)


def main():
    redis = get_redis_connection(url=URL)

    class Address(EmbeddedJsonModel, index=True):
        city: str = Field(index=True)

    class Person(JsonModel, index=True):
        email: str = Field(index=True)
        age: int = Field(index=True, sortable=True)
        joined: datetime.date = Field(index=True)
        skills: list[str] = Field(index=True)
        bio: str = Field(index=True, full_text_search=True)
        address: Address

        class Meta:
            database, global_key_prefix = redis, "app"

    class Note(JsonModel, index=True):
        text: str
        vector: list[float] = Field([], vector_options=VECTOR)
        score: float | None = None

        class Meta:
            database, global_key_prefix = redis, "app"

    class Ticket(HashModel, index=True):
        state: str = Field(index=True)
        number: int = Field(index=True, sortable=True)

        class Meta:
            database, global_key_prefix = redis, "app"

    for number in range(25):  # before there is an index
        Ticket(state="open" if number % 5 else "closed", number=number).save()
    Address.Meta.database = redis
    Migrator(conn=redis).run()
    wait_until(lambda: Ticket.find().count() == 25, 20)  # Redis indexes older keys in the background
    assert [t.number for t in Ticket.find(Ticket.state == "closed").sort_by("-number").all()] == [
        20,
        15,
        10,
        5,
        0,
    ]
    assert [t.number for t in Ticket.find().sort_by("number").page(offset=10, limit=3)] == [10, 11, 12]
    Ticket.find(Ticket.number < 3).update(state="closed")
    assert Ticket.find(Ticket.state == "closed").count() == 7
    assert Ticket.find(Ticket.state == "closed").delete() == 7 and Ticket.find().count() == 18

    def person(email, age, year, skills, bio, city):
        joined = datetime.date(year, 6, 1)
        return Person(
            email=email, age=age, joined=joined, skills=skills, bio=bio, address=Address(city=city)
        ).save()

    ada = person("ada@example.org", 36, 2020, ["math", "c++"], "Designs engines", "London")
    person("bob@example.org", 25, 2024, ["sales"], "Sells an engine a day", "New York")
    person("eve@example.com", 51, 2022, ["math", "audit"], "Listens closely", "London")
    assert Person.get(ada.pk) == ada
    for expression, ages in [
        (Person.email == "ada@example.org", [36]),
        (Person.email != "ada@example.org", [25, 51]),
        (Person.email.startswith("bo"), [25]),
        (Person.email.endswith(".org"), [25, 36]),
        (Person.address.city == "New York", [25]),
        (Person.skills << ["c++", "audit"], [36, 51]),
        ((Person.age >= 36) & ~(Person.skills << ["audit"]), [36]),
        ((Person.age < 30) | (Person.age > 50), [25, 51]),
        (Person.joined > datetime.date(2021, 1, 1), [25, 51]),
        (Person.bio % "engine", [25, 36]),  # by its stem
    ]:
        query = Person.find(expression).sort_by("age")
        assert [found.age for found in query.all()] == ages, query.query
    ada.update(age=37, address__city="Paris")
    assert (
        Person.find(Person.address.city == "London").count() == 1
        and Person.find(Person.age == 37).first().pk == ada.pk
    )
    Person.delete(ada.pk)
    try:
        Person.find(Person.age == 37).first()
    except NotFoundError:
        pass
    else:
        raise AssertionError("a deleted person was found")

    for text in ("buy oat milk", "call the dentist", "buy milk and eggs today"):
        Note(text=text, vector=embed(text)).save()
    asked = struct.pack(f"<{DIMENSIONS}f", *embed("buy milk"))
    nearest = KNNExpression(k=2, vector_field=Note.vector, score_field=Note.score, reference_vector=asked)
    assert [note.text for note in Note.find(knn=nearest).all()] == ["buy oat milk", "buy milk and eggs today"]

    for model in (Person, Note, Ticket):
        redis.ft(model.Meta.index_name).dropindex(delete_documents=True)
