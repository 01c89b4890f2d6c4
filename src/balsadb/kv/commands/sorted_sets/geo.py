"""Geospatial commands, on sorted sets whose scores encode positions (`kv.types.geohash`)."""

from __future__ import annotations

from functools import partial
from operator import itemgetter
from typing import Final

from balsadb.kv.commands.arguments import take_integer, take_score
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.sorted_sets.members import find, store, zadd
from balsadb.kv.protocol.scores import SCORE_BYTES
from balsadb.kv.protocol.scores import score_of as score_in
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types import long_lists
from balsadb.kv.types.geohash import (
    LATITUDE_MAX,
    LONGITUDE_MAX,
    METERS,
    Area,
    Place,
    name_of,
    place_of,
    score_of,
    whole_score,
)
from balsadb.kv.types.sorted_sets import SortedSet
from balsadb.kv.types.sphere import distance
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, shown
from balsadb.protocol.reply import ErrorReply, NullArray, Reply

_geo = Family("geo")

_BAD_UNIT: Final = ErrorReply(b"ERR unsupported unit provided. please use M, KM, FT, MI")
_BAD_RADIUS: Final = ErrorReply(b"ERR need numeric radius")
_NEGATIVE_RADIUS: Final = ErrorReply(b"ERR radius cannot be negative")
_BAD_WIDTH: Final = ErrorReply(b"ERR need numeric width")
_BAD_HEIGHT: Final = ErrorReply(b"ERR need numeric height")
_NEGATIVE_BOX: Final = ErrorReply(b"ERR height or width cannot be negative")
_NO_MEMBER: Final = ErrorReply(b"ERR could not decode requested zset member")
_BAD_COUNT: Final = ErrorReply(b"ERR COUNT must be > 0")
_ANY_ALONE: Final = ErrorReply(b"ERR the ANY argument requires COUNT argument")
_PLACE_UNITS: Final = 4
"""Units of work (`WorkMeter`) for computing a member's distance, or for formatting its position."""
_DISTANCE_ITEMS: Final = 8
"""In a script, computing one distance counts towards the step limit like reading this many items."""
_OPTIONS: Final = {
    b"WITHDIST": 0,
    b"WITHHASH": 0,
    b"WITHCOORD": 0,
    b"ANY": 0,
    b"ASC": 0,
    b"DESC": 0,
    b"COUNT": 1,
}
_WHERE_OPTIONS: Final = {b"FROMMEMBER": 1, b"FROMLONLAT": 2, b"BYRADIUS": 2, b"BYBOX": 3}


def _take_place(longitude: bytes, latitude: bytes) -> Place:
    place = take_score(longitude), take_score(latitude)
    if abs(place[0]) > LONGITUDE_MAX or abs(place[1]) > LATITUDE_MAX:
        raise CommandFailed(ErrorReply(b"ERR invalid longitude,latitude pair %b" % (b"%f,%f" % place)))
    return place


def _take_unit(word: bytes) -> float:
    """Parse a distance unit (M, KM, FT or MI); return its length in meters."""
    meters = METERS.get(word[:3].upper())
    if meters is None:
        raise CommandFailed(_BAD_UNIT)
    return meters


def _format_distance(length: float) -> bytes:
    return b"%d.%04d" % divmod(round(length * 10_000), 10_000)


# -------------------------------------------------------------------- members


@_geo.command(
    "GEOADD",
    -5,
    "3.2.0",
    "write denyoom",
    "1:RW update",
    "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
)
def geoadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the longitude and latitude of members, and return how many members are new."""
    at = 2
    while at < len(argv) and argv[at].upper() in (b"NX", b"XX", b"CH"):
        at += 1
    options = argv[2:at]
    if (len(argv) - at) % 3 or {b"NX", b"XX"} <= {option.upper() for option in options}:
        return SYNTAX_ERROR
    words = [b"ZADD", argv[1], *options]
    for place in range(at, len(argv), 3):
        space.meter.add(1)
        words += [b"%d" % score_of(_take_place(argv[place], argv[place + 1])), argv[place + 2]]
    return zadd(space, words)


def _scores(space: Keyspace, key: bytes, members: list[bytes]) -> list[float | None]:
    ranking = find(space, key)
    return [None if ranking is None else ranking.score(member) for member in members]


@_geo.command("GEOPOS", -2, "3.2.0", "readonly", "1:RO access", "key [member [member ...]]")
def geopos(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return longitude and latitude of members, nil for each one absent."""
    scores = _scores(space, argv[1], argv[2:])
    replies: list[Reply] = []
    for score in scores:
        space.meter.add(1)
        replies.append(NullArray() if score is None else list(place_of(score)))
    return replies


@_geo.command("GEOHASH", -2, "3.2.0", "readonly", "1:RO access", "key [member [member ...]]")
def geohash(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the 11-character geohashes of members, nil for each one absent."""
    scores = _scores(space, argv[1], argv[2:])
    replies: list[Reply] = []
    for score in scores:
        space.meter.add(1)
        replies.append(None if score is None else name_of(place_of(score)))
    return replies


@_geo.command("GEODIST", -4, "3.2.0", "readonly", "1:RO access", "key member1 member2 [M | KM | FT | MI]")
def geodist(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the distance between two members, in meters or another unit."""
    unit = _take_unit(argv[4]) if len(argv) == 5 else 1.0
    if len(argv) > 5:
        return SYNTAX_ERROR
    one, other = _scores(space, argv[1], argv[2:4])
    if one is None or other is None:
        return None
    return _format_distance(distance(*place_of(one), *place_of(other)) / unit)


# --------------------------------------------------------------------- search

_Found = tuple[float, bytes, float]
"""One search result: distance from the center in meters, member, and score."""
_DISTANCE: Final = itemgetter(0)


class _Search:
    """A parsed GEOSEARCH or GEORADIUS query."""

    def __init__(self, ranking: SortedSet | None, name: bytes) -> None:
        self.ranking = ranking
        """The sorted set to search. None if the key does not exist; then the arguments are only validated."""
        self.name = name
        self.middle: Place | None = None
        self.sides: list[float] = []
        """The radius, or width and height, in multiples of `unit` meters."""
        self.unit = 1.0
        self.count = 0
        """The COUNT option; 0 means no limit."""
        self.any = False
        self.order = b""
        self.told: set[bytes] = set()
        """Which of WITHDIST, WITHHASH and WITHCOORD were given."""
        self.target: bytes | None = None
        """The destination key, if the result is stored."""
        self.by_distance = False
        """True with STOREDIST, which stores distances instead of geohashes as the scores."""

    def around_member(self, member: bytes) -> None:
        """Set the center of the search to a member's position."""
        score = None if self.ranking is None else self.ranking.score(member)
        if score is None and self.ranking is not None:
            raise CommandFailed(_NO_MEMBER)
        self.middle = place_of(score or 0.0)

    def within(self, radius: bytes, unit: bytes) -> None:
        """Set the search area to a circle."""
        self.sides = [take_score(radius, _BAD_RADIUS)]
        if self.sides[0] < 0:
            raise CommandFailed(_NEGATIVE_RADIUS)
        self.unit = _take_unit(unit)

    def within_box(self, width: bytes, height: bytes, unit: bytes) -> None:
        """Set the search area to a box."""
        self.sides = [take_score(width, _BAD_WIDTH), take_score(height, _BAD_HEIGHT)]
        if min(self.sides) < 0:
            raise CommandFailed(_NEGATIVE_BOX)
        self.unit = _take_unit(unit)

    def read_options(self, words: list[bytes], where: bool, may_store: bool) -> None:
        """Parse the options. If `where` is set, also accept GEOSEARCH's options for center and shape."""
        counts = {**_OPTIONS, **_WHERE_OPTIONS} if where else dict(_OPTIONS)
        if may_store:
            counts |= {b"STOREDIST": 0} if where else {b"STORE": 1, b"STOREDIST": 1}
        by = b""
        for option, values in each_option(words, counts):
            match option:
                case b"WITHDIST" | b"WITHHASH" | b"WITHCOORD":
                    self.told.add(option)
                case b"ANY":
                    self.any = True
                case b"ASC" | b"DESC":
                    self.order = option
                case b"COUNT":
                    self.count = take_integer(values[0])
                    if self.count <= 0:
                        raise CommandFailed(_BAD_COUNT)
                case b"STOREDIST" if where:
                    self.by_distance = True
                case b"STORE" | b"STOREDIST" if self.target is None:
                    self.target, self.by_distance = values[0], option == b"STOREDIST"
                case b"FROMMEMBER" if by != b"FROMLONLAT":
                    self.around_member(values[0])
                    by = option
                case b"FROMLONLAT" if by != b"FROMMEMBER":
                    self.middle, by = _take_place(*values), option
                case b"BYRADIUS" if len(self.sides) < 2:
                    self.within(*values)
                case b"BYBOX" if len(self.sides) != 1:
                    self.within_box(*values)
                case _:
                    raise CommandFailed(SYNTAX_ERROR)  # conflicting options, such as BYBOX after BYRADIUS
        self._check(where)

    def _check(self, where: bool) -> None:
        if self.target is not None and self.told:
            who = b"GEOSEARCHSTORE" if where else b"STORE option in GEORADIUS"
            raise CommandFailed(
                ErrorReply(b"ERR %b is not compatible with WITHDIST, WITHHASH and WITHCOORD options" % who)
            )
        for given, names in (
            (self.middle, b"FROMMEMBER or FROMLONLAT"),
            (self.sides, b"BYRADIUS and BYBOX"),
        ):
            if where and not given:
                raise CommandFailed(
                    ErrorReply(b"ERR exactly one of %b can be specified for %b" % (names, shown(self.name)))
                )
        if self.any and not self.count:
            raise CommandFailed(_ANY_ALONE)

    def find(self, space: Keyspace) -> list[_Found]:
        """Return the members inside the area, sorted and limited as requested."""
        if self.ranking is None:
            return []
        assert self.middle is not None
        area = Area(self.middle, *[side * self.unit for side in self.sides])
        found: list[_Found] = []
        looked = 0
        for first, behind in area.ranges():
            start = self.ranking.below(float(first), False)
            count = self.ranking.below(float(behind), False) - start
            looked += count
            space.look(_DISTANCE_ITEMS * count)
            space.check_items(looked, self.name.upper(), b"a smaller area")
            keys = self.ranking.ranks.key_range(start, count)
            for key in keys:
                space.meter.add(_PLACE_UNITS)
                score = score_in(key)
                away = area.distance(place_of(score))
                if away is not None:
                    found.append((away, key[SCORE_BYTES:], score))
                    if self.any and len(found) == self.count:
                        break
            long_lists.release(space.meter, keys)
            if self.any and len(found) == self.count:
                break
        if self.order or (self.count and not self.any):
            found = long_lists.sort(space.meter, found, _nearness if self.order == b"DESC" else _DISTANCE)
            long_lists.release(space.meter, found, self.count or len(found))
        return found

    def answer(self, space: Keyspace, event: bytes) -> Reply:
        """Run the search and return the members, or store them and publish the keyspace event `event`."""
        found = self.find(space)
        if self.target is not None:
            scored: list[tuple[bytes, float]] = []
            for away, member, score in found:
                space.meter.add(1)
                scored.append((member, away / self.unit if self.by_distance else score))
            long_lists.release(space.meter, found)
            return store(space, self.target, scored, event)
        replies: list[Reply] = []
        for away, member, score in found:
            space.meter.add(_PLACE_UNITS if self.told else 1)
            replies.append(self._tell(away, member, score) if self.told else member)
        long_lists.release(space.meter, found)
        return replies

    def _tell(self, away: float, member: bytes, score: float) -> Reply:
        reply: list[Reply] = [member]
        if b"WITHDIST" in self.told:
            reply.append(_format_distance(away / self.unit))
        if b"WITHHASH" in self.told:
            reply.append(whole_score(score))
        if b"WITHCOORD" in self.told:
            reply.append(list(place_of(score)))
        return reply


def _nearness(found: _Found) -> float:
    return -found[0]


def _geosearch(stores: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    source = 2 if stores else 1
    search = _Search(find(space, argv[source]), argv[0])
    if stores:
        search.target = argv[1]
    search.read_options(argv[source + 1 :], True, stores)
    return search.answer(space, b"geosearchstore")


_WHERE: Final = (
    "FROMMEMBER member | FROMLONLAT longitude latitude "
    "BYRADIUS radius M | KM | FT | MI | BYBOX width height M | KM | FT | MI [ASC | DESC] [COUNT count [ANY]]"
)
_geo.command(
    "GEOSEARCH",
    -7,
    "6.2.0",
    "readonly",
    "1:RO access",
    f"key {_WHERE} [WITHCOORD] [WITHDIST] [WITHHASH]",
    "Return the members in a circle or box",
    handler=partial(_geosearch, False),
)
_geo.command(
    "GEOSEARCHSTORE",
    -8,
    "6.2.0",
    "write denyoom",
    "1:OW update; 2:RO access",
    f"destination source {_WHERE} [STOREDIST]",
    "Store the members in a circle or box, and return their number",
    handler=partial(_geosearch, True),
)


def _georadius(by_member: bool, may_store: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    search = _Search(find(space, argv[1]), argv[0])
    at = 3 if by_member else 4
    if by_member:
        search.around_member(argv[2])
    else:
        search.middle = _take_place(argv[2], argv[3])
    if search.ranking is not None or not by_member:
        search.within(argv[at], argv[at + 1])
    search.read_options(argv[at + 2 :], False, may_store)
    return search.answer(space, b"georadiusstore")


for _name, _by_member, _may_store in (
    ("GEORADIUS", False, True),
    ("GEORADIUSBYMEMBER", True, True),
    ("GEORADIUS_RO", False, False),
    ("GEORADIUSBYMEMBER_RO", True, False),
):
    _at = 5 if _by_member else 6
    _geo.command(
        _name,
        -_at,
        "3.2.0" if _may_store else "3.2.10",
        "write denyoom movablekeys" if _may_store else "readonly",
        "1:RO access" + (f"; STORE@{_at}:OW update; STOREDIST@{_at}:OW update" if _may_store else ""),
        ("key member" if _by_member else "key longitude latitude")
        + " radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]"
        + (" [STORE key | STOREDIST key]" if _may_store else ""),
        f"Return {'or store ' if _may_store else ''}the members within a radius of "
        f"{'a given member' if _by_member else 'a longitude and latitude'}",
        handler=partial(_georadius, _by_member, _may_store),
    )

COMMANDS: Final = _geo.commands
