"""The options of FT.SEARCH and FT.AGGREGATE that say what their query means."""

from __future__ import annotations

from balsadb.kv.search.arguments import Arguments, search_error, unsupported
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import TEXT, parse_language
from balsadb.kv.search.indexes.words.tokenizers import UNICODE
from balsadb.kv.search.queries.scoring import BM25, SCORERS
from balsadb.kv.search.queries.text_conditions import ANY_SLOP
from balsadb.kv.search.queries.value_query import field_number
from balsadb.kv.state.keyspace import Keyspace


def check_unlogged(space: Keyspace, what: bytes) -> None:
    """Raise CommandFailed unless this node alone runs the command.

    Stems, scores and distances depend on libraries, so they must never become replicated state (rule S4).
    """
    if not space.is_reader:
        raise search_error(
            b"ERR %b can't run in a script, in ONCE, or in a transaction that writes or watches", what
        )


class QueryOptions:
    """The defaults, until `take` changes them."""

    def __init__(self, index: Index) -> None:
        schema = index.schema
        self._schema = schema
        self._is_unicode = index.tokenizer is UNICODE
        self.parameters: dict[bytes, bytes] = {}
        self.dialect = 1
        self.language: bytes | None = schema.language
        """None if words are not stemmed."""
        self.stop_words = schema.stop_words
        self.fields: list[int] | None = None
        """The fields of the words that name none; None for all TEXT fields."""
        self.slop = ANY_SLOP
        self.in_order = False
        self.scorer = BM25

    def take(self, option: bytes, arguments: Arguments) -> None:
        """Take an option's values. Raises CommandFailed for an unknown option."""
        if option == b"PARAMS":
            if len(pairs := arguments.counted()) % 2:
                raise search_error(b"ERR PARAMS needs a value for each name")
            self.parameters.update(zip(pairs[::2], pairs[1::2], strict=True))
        elif option == b"DIALECT":
            self.dialect = arguments.count()
            if self.dialect not in (1, 2):
                raise search_error(b"ERR only DIALECT 1 and 2 are supported")
        elif option == b"TIMEOUT":
            arguments.count()  # an answer is never cut short
        elif option == b"VERBATIM":
            self.language = None
        elif option == b"LANGUAGE":
            language = parse_language(arguments, self._is_unicode)
            self.language = self.language and language
        elif option == b"NOSTOPWORDS":
            self.stop_words = ()
        elif option == b"INFIELDS":
            self.fields = (
                sorted({field_number(self._schema, name, TEXT) for name in arguments.counted()}) or None
            )
        elif option == b"SLOP":
            self.slop = arguments.count()
        elif option == b"INORDER":
            self.in_order = True
        elif option != b"SCORER":
            raise unsupported(option)
        elif (scorer := arguments.option()) in SCORERS:
            self.scorer = scorer
        else:
            raise unsupported(scorer)
