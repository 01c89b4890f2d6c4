"""Random data commands whose replies and effects depend on neither time, chance nor the node."""

import itertools

from balsadb.protocol.key_specs import key_places
from balsadb.sim.commands.generator import CALLABLE, CommandGenerator
from balsadb.sim.commands.values import Values

DATABASES = 0, 1, 5
_TYPES = b"string hash list set sorted-set stream bitmap hyperloglog geo".split()
_UNSTEADY = b"TTL EXPIRETIME RAND SPOP SCAN KEYS DUMP OBJECT CHANGES XINFO XPENDING SLOTS.".split()
"""Parts of the names of the commands that are left out. The last are internal, and the proxy refuses them."""
_FORMS = [
    form
    for form in CALLABLE
    if form.command.group in (*_TYPES, b"generic")
    and not any(part in form.command.name for part in _UNSTEADY)
]
_YEAR_2100 = 4_102_444_800


class _SteadyValues(Values):
    """Nothing expires during a run, and no command blocks for long."""

    def __init__(self, rng):
        super().__init__(rng, DATABASES, 9_000)
        self._hours = itertools.count(24)  # all differ, so that comparing two of them has one result

    def draw(self, name, group, keywords, width):
        if name == "timeout":
            return b"0.005"
        if name == "milliseconds" and group == b"stream":
            return b"5"
        if name == "min-idle-time":
            return b"0"
        if name.startswith("unix-") or name in ("seconds", "milliseconds", "ms", "ttl"):
            seconds = next(self._hours) * 3600 + (_YEAR_2100 if name.startswith("unix-") else 0)
            return b"%d" % (seconds if name in ("seconds", "unix-seconds") else seconds * 1000)
        return super().draw(name, group, keywords, width)


class Calls:
    def __init__(self, rng):
        self._rng = rng
        self._generator = CommandGenerator(rng, DATABASES, confined=True)
        self._generator.values = _SteadyValues(rng)
        self._entries = itertools.count(2)
        favoured = rng.sample(_TYPES, 2)
        self._weights = [
            (4 if b"denyoom" in form.command.flags else 1) * (5 if form.command.group in favoured else 1)
            for form in _FORMS
        ]

    def entry_id(self):
        """Return a stream id above all earlier ones."""
        return b"%d-1" % next(self._entries)

    def draw(self, scope=""):
        """Return a command. With a `scope` it touches no key of another scope."""
        rng = self._rng
        prefix = f"{rng.choice('aaaab')}:{scope}"
        dice = rng.random()
        if dice < 0.3:
            return self._plain(prefix)
        argv = self._from_table(prefix.encode())
        if dice < 0.34:
            return rng.choice((argv[:1], [b"NOSUCH", *argv[1:2]], [argv[0].lower(), *argv[1:]]))
        if dice < 0.44:
            # All scopes share the script cache.
            names = b"EVAL", b"EVAL_RO", b"FCALL", b"EVAL" if scope else b"EVALSHA"
            return self._generator.in_script(argv, rng.choice(names))
        return argv

    def some(self, scope=""):
        """Return one command, or a pipeline."""
        return [self.draw(scope) for _ in range(self._rng.choice((1, 1, 1, 2, 3, 8, 25)))]

    def _plain(self, prefix):
        """Return a command that most users may run, and which shows if it runs twice or out of order."""
        rng = self._rng
        return rng.choice(
            (
                *(f"INCR {prefix}n", f"INCR {prefix}n", f"GET {prefix}n", f"GET {prefix}n"),
                *(f"SET {prefix}n {rng.randrange(1000)}", f"RPUSH {prefix}list1 {rng.randrange(1000)}"),
                *(f"BLPOP {prefix}list1 0.005", f"XREAD STREAMS {prefix}stream1 0"),
            )
        )

    def _from_table(self, prefix):
        while True:
            (form,) = self._rng.choices(_FORMS, self._weights)
            argv = self._generator.call_of(form)
            if not {b"CLAIM", b"ABSTTL"} & {*argv}:
                break
        places = key_places(form.command.specs, argv)
        for place in places:
            argv[place] = prefix + argv[place]
        if argv[0] == b"XADD":
            argv = [self.entry_id() if word == b"*" else word for word in argv]
        return argv
