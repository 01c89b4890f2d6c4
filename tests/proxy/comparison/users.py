"""Random ACL users."""

import hashlib
from dataclasses import dataclass

_FEW = "+get +set +incr +blpop +multi +exec +watch +xread +xadd"
_COMMANDS = (
    *["+@all"] * 6,
    *["+@read +@write -@dangerous"] * 2,
    "+@read +@write +@transaction +@scripting +@pubsub -@dangerous",
    "+@all -@write",
    "+@read",
    _FEW,
    f"{_FEW} +rpush +eval +subscribe +publish +select",
)
_WITHHELD = (
    *("select", "discard", "multi", "exec", "watch", "unwatch", "session", "once"),
    *("ping", "cluster", "client", "xrevrange", "info", "echo"),
)
_KEYS = "~*", "~*", "~a:*", "~a:*", "~a:* %R~b:*", "~a:* %W~b:*"
_CHANNELS = "allchannels", "allchannels", "resetchannels &a:*", "resetchannels"


@dataclass
class User:
    name: str
    password: str
    rules: str = ""

    def definition(self):
        return ["ACL", "SETUSER", self.name, "reset", "on", self.password_rule(), *self.rules.split()]

    def password_rule(self):
        # A node checks such a hash much faster than one that it makes itself.
        return "#" + hashlib.sha256(self.password.encode()).hexdigest()


def draw_user(rng, name):
    withheld = rng.sample(_WITHHELD, rng.choice((0, 1, 2, 4, len(_WITHHELD))))
    rules = [
        rng.choice(_KEYS),
        rng.choice(_CHANNELS),
        rng.choice(_COMMANDS),
        *[f"-{one}" for one in withheld],
    ]
    return User(name, "first", " ".join(rules))
