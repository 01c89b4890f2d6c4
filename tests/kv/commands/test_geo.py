"""Places on the earth, with the figures of Redis' own documentation and tests."""

from __future__ import annotations

import pytest

SICILY = "GEOADD s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania"


def test_places_are_scores_of_a_sorted_set(fed):
    assert fed.do(SICILY) == 2
    assert fed.read("ZSCORE s Palermo") == 3479099956230698
    assert fed.read("GEOPOS s Palermo none") == [[13.361389338970184, 38.1155563954963], "null array"]
    assert fed.read("GEOHASH s Palermo Catania none") == [b"sqc8b49rny0", b"sqdtr74hyu0", None]
    assert fed.do("GEOADD s NX CH 1 1 Palermo 2 2 Messina") == 1
    assert fed.do("ZREM s Messina") == 1


@pytest.mark.parametrize(
    ("unit", "distance"),
    [("", b"166274.1516"), ("km", b"166.2742"), ("MI", b"103.3182"), ("ft", b"545518.8700")],
)
def test_distances_have_units(fed, unit, distance):
    fed.do(SICILY)
    assert fed.read(f"GEODIST s Palermo Catania {unit}") == distance
    assert fed.read(f"GEODIST s Palermo none {unit}") is None


def test_a_search_finds_what_lies_in_a_circle_or_a_box(fed):
    fed.batch(SICILY, "GEOADD s 12.758489 38.788135 edge1 17.241510 38.788135 edge2")
    assert fed.read("GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 200 km ASC WITHDIST") == [
        [b"Catania", b"56.4413"],
        [b"Palermo", b"190.4424"],
    ]
    box = "GEOSEARCH s FROMLONLAT 15 37 BYBOX 400 400 km"
    assert fed.read(f"{box} ASC") == [b"Catania", b"Palermo", b"edge2", b"edge1"]
    assert fed.read(f"{box} DESC COUNT 1") == [b"edge1"]
    assert fed.read("GEORADIUSBYMEMBER_RO s Catania 0 m WITHHASH") == [[b"Catania", 3479447370796909]]


def test_what_was_found_is_stored_with_its_place_or_distance(fed):
    fed.do(SICILY)
    assert fed.do("GEOSEARCHSTORE t s FROMMEMBER Palermo BYRADIUS 500 km") == 2
    assert fed.read("GEOPOS t Palermo") == fed.read("GEOPOS s Palermo")
    assert fed.do("GEORADIUS s 15 37 100 km STOREDIST t") == 1
    assert fed.read("ZRANGE t 0 -1 WITHSCORES") == fed.read("ZRANGEBYSCORE t 56.441 56.442 WITHSCORES") != []
    assert fed.do("GEORADIUS s 0 0 1 km STORE t") == 0
    assert fed.read("EXISTS t") == 0


def test_only_one_key_is_stored_to_because_rights_are_asked_for_one(fed):
    fed.do(SICILY)
    assert fed.do("GEORADIUS s 15 37 200 km STORE t STORE u") == "-ERR syntax error"
    assert fed.read("EXISTS t u") == 0


@pytest.mark.parametrize(("order", "members"), [("ASC", [b"a", b"b", b"c"]), ("DESC", [b"c", b"d", b"a"])])
def test_members_at_one_place_keep_their_order_in_both_directions(fed, order, members):
    fed.do("GEOADD g 1 1 a 1 1 b 2 2 c 2 2 d")
    assert fed.read(f"GEOSEARCH g FROMLONLAT 1 1 BYRADIUS 900 km {order} COUNT 3") == members
