"""Random searches."""

from __future__ import annotations

from typing import Final, NamedTuple

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.wrappers import RUN_AS
from balsadb.sim.search.model.words import is_paired
from balsadb.sim.search.vocabulary import NUMBERS, TAGS, Vocabulary, to_argv
from balsadb.sim.workloads.users import SALT

GUEST: Final = b"searcher"
GUEST_KEYS: Final = b"doc*[0-5]"
ADD_GUEST: Final = [b"ACL.SETUSER", SALT, GUEST, b"on", b"+@all", b"~" + GUEST_KEYS]
SCORERS: Final = "BM25", "BM25STD", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE"


class Question(NamedTuple):
    """A search."""

    argv: list[bytes]
    features: frozenset[str]
    """What it uses, for `search.checker`."""
    is_guest: bool = False

    def signed(self, machine: StateMachine, database: int = 0) -> list[bytes]:
        """Return the read with its user and database."""
        if not self.is_guest:
            return to_argv(RUN_AS, DEFAULT, 0, database, *self.argv)
        account = machine.users.get(GUEST)
        assert account is not None
        return to_argv(RUN_AS, GUEST, account.user.born, database, *self.argv)


class Queries:
    """Draws the searches of one run."""

    def __init__(self, vocabulary: Vocabulary) -> None:
        self._vocabulary = vocabulary
        self._rng = vocabulary.rng
        self._features: set[str] = set()
        self._word_share = 0.0

    def draw(self, *, is_logged: bool = False, has_guest: bool = False) -> Question:
        """Return a search. One that `is_logged` has no words or vectors."""
        rng = self._rng
        self._features = {"in the log"} if is_logged else set()
        self._word_share = 0 if is_logged else rng.choice((0, 0.5, 0.7, 0.9, 1))
        query = self._condition(rng.choice((0, 0, 1, 1, 2, 3)))
        options = self._text_options()
        name = "FT.SEARCH"
        if not is_logged and self._sometimes(0.05, "aggregation"):
            name = "FT.AGGREGATE"
            options += ["ADDSCORES", "LOAD", 1, "__key"]
        elif not is_logged and self._sometimes(0.15, "KNN"):
            query = f"({query})=>[KNN {rng.choice((1, 3, 12))} @vec $v AS far]"
            options += ["RETURN", 1, "far", *self._page_options()]
        else:
            options += ["NOCONTENT", *self._page_options()]
            if self._sometimes(0.2 if self._word_share else 0.6, "SORTBY"):
                options += ["SORTBY", rng.choice(("a", "b", "b", "c", "title")), rng.choice(("ASC", "DESC"))]
        if "$v" in query:
            options += ["PARAMS", 2, "v", bytes(self._vocabulary.vector())]
        is_guest = has_guest and self._sometimes(0.15, "permissions")
        argv = to_argv(name, self._vocabulary.index(), query, *options)
        return Question(argv, frozenset(self._features), is_guest)

    def _sometimes(self, chance: float, feature: str) -> bool:
        if is_chosen := self._rng.random() < chance:
            self._features.add(feature)
        return is_chosen

    def _choose(self, *choices: tuple[str, str]) -> str:
        feature, text = self._rng.choice(choices)
        self._features.add(feature)
        return text

    def _text_options(self) -> list[object]:
        rng = self._rng
        options: list[object] = []
        if not self._word_share:
            return options
        if rng.random() < 0.5:
            options += ["SCORER", self._choose(*zip(SCORERS, SCORERS, strict=True))]
        for option in (
            ("VERBATIM",),
            ("INORDER",),
            ("SLOP", rng.randrange(3)),
            ("LANGUAGE", rng.choice(self._vocabulary.languages)),
            ("INFIELDS", 1, rng.choice(("txt", "title"))),
        ):
            if self._sometimes(0.06, option[0]):
                options += option
        return options

    def _page_options(self) -> list[object]:
        rng = self._rng
        offset = rng.choice((1, 2, 7)) if self._sometimes(0.3, "paging") else 0
        options: list[object] = ["LIMIT", offset, rng.choice((0, 1, 3, 3, 99, 99))]
        if self._sometimes(0.7, "scores"):
            options.append("WITHSCORES")
        if self._sometimes(0.05, "INKEYS"):
            options += ["INKEYS", 5, *rng.choices(self._vocabulary.keys, k=5)]
        if self._sometimes(0.05, "FILTER"):
            options += ["FILTER", "b", *self._bounds()]
        return options

    def _condition(self, depth: int) -> str:
        rng = self._rng
        if not depth:
            return self._by_words() if rng.random() < self._word_share else self._by_value()
        one = self._condition(depth - 1)
        if rng.random() < 0.25:
            weight = rng.choice((0, 0.5, 3))
            return self._choose(("negation", f"-({one})"), ("weight", f"({one})=>{{$weight: {weight}}}"))
        other = self._condition(rng.randrange(depth))
        return self._choose(
            *[("intersection", f"({one} {other})"), ("union", f"({one} | {other})")] * 2,
            ("negation", f"({one} -({other}))"),
            ("optional", f"({one} ~({other}))"),
        )

    def _bounds(self) -> list[str]:
        pairs = zip(sorted(self._rng.choices(NUMBERS, k=2)), ("-inf", "+inf"), strict=True)
        return [self._rng.choice((f"{number}", f"({number}", infinite)) for number, infinite in pairs]

    def _by_value(self) -> str:
        rng = self._rng
        if self._word_share and self._sometimes(0.15, "vector range"):
            return f"@vec:[VECTOR_RANGE {rng.choice((20, 50, 100))} $v]"
        tag, other = rng.sample([one for one in TAGS if one], 2)
        pattern = rng.choice((tag, tag, tag, f"{tag} | {other}", f"{tag[:2]}*", f"*{tag[-1]}", "*1*"))
        return self._choose(
            *[("everything", "*")] * 2,
            *[("tag", f"@{rng.choice('ac')}:{{{pattern}}}")] * 5,
            *[("number", f"@b:[{' '.join(self._bounds())}]")] * 2,
            ("number", f"@b{rng.choice(('>', '>=', '<', '<=', '=='))}{rng.choice(NUMBERS)}"),
            ("missing value", f"ismissing(@{rng.choice(('c', 'txt'))})"),
            ("empty value", '(@txt:"")' if self._word_share else '@c:{""}'),
        )

    def _by_words(self) -> str:
        rng = self._rng
        count = rng.choice((2, 2, 2, 3))
        if self._sometimes(0.2, "phrase"):
            text = '"' + " ".join(self._word() for _ in range(count)) + '"'
        elif self._sometimes(0.2, "slop"):
            parts = [self._pattern() if rng.random() < 0.8 else self._any_of(2) for _ in range(count)]
            in_order = rng.choice(("true", "false"))
            text = f"({' '.join(parts)})=>{{$slop: {rng.randrange(4)}; $inorder: {in_order}}}"
        elif self._sometimes(0.05, "punctuation"):
            text = f"{self._word()}\u2019{self._word()}"
        else:
            text = self._pattern() if rng.random() < 0.8 else self._any_of(4)
        return f"(@{rng.choice(('txt', 'title', 'txt|title'))}:({text}))" if rng.random() < 0.2 else text

    def _any_of(self, count: int) -> str:
        return f"({' | '.join(self._pattern() for _ in range(count))})"

    def _word(self) -> str:
        word = self._vocabulary.word()
        if not word.isascii():
            self._features.add("CJK" if is_paired(word[-1]) else "accents and other scripts")
        return word

    def _pattern(self) -> str:
        word = self._word()
        if is_paired(word[-1]):
            return word
        size = self._rng.randint(2, 5)
        marks = "%" * self._rng.choice((1, 1, 2, 3))
        return self._choose(
            *[("stem", word)] * 6,
            *[("prefix", f"{word[:size]}*")] * 2,
            ("suffix", f"*{word[-size:]}"),
            ("infix", f"*{word[1:size]}*"),
            ("fuzzy", f"{marks}{word}{marks}"),
        )
