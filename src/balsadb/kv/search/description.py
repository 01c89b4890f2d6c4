"""The reply of FT.INFO. Libraries rebuild a schema from it, some by position."""

from __future__ import annotations

from balsadb.kv.protocol.reply import ByProtocol, MapReply, Reply
from balsadb.kv.search.content import number_text
from balsadb.kv.search.index import Index
from balsadb.kv.search.results import named_fields
from balsadb.kv.search.schema import ENGLISH, TAG, TEXT, Field
from balsadb.kv.search.text import STOP_WORDS
from balsadb.kv.search.vector_format import HNSW
from balsadb.kv.store.pages import HASH


def describe(name: bytes, index: Index, keys: int) -> Reply:
    """Return an index's definition, size and progress. Its database has `keys` keys."""
    schema, (documents, failures, entries), is_done = index.schema, index.counts, index.unindexed is None
    definition: dict[str, Reply] = {
        "key_type": b"HASH" if schema.kind == HASH else b"JSON",
        "prefixes": [*schema.prefixes],
    }
    if schema.language != ENGLISH:
        definition["default_language"] = schema.language
    stop_words: dict[str, Reply] = (
        {} if schema.stop_words == STOP_WORDS else {"stopwords_list": [*schema.stop_words]}
    )

    def whole(fields: list[Reply]) -> Reply:
        return named_fields(
            index_name=name,
            index_options=[],
            index_definition=named_fields(**definition, default_score=1.0),
            attributes=fields,
            num_docs=documents,
            num_terms=index.words[1],
            num_records=entries,
            total_index_memory_sz_mb=index.size / 2**20,
            hash_indexing_failures=failures,
            indexing=int(not is_done),
            percent_indexed=1.0 if is_done else (documents + failures) / (keys + 1),
            **stop_words,
        )

    described = [(_facts(field).pairs, [*field.flags]) for field in schema.fields]
    return ByProtocol(
        whole([[*[word for pair in pairs for word in pair], *flags] for pairs, flags in described]),
        whole([MapReply([*pairs, (b"flags", [*flags])]) for pairs, flags in described]),
    )


def _facts(field: Field) -> MapReply:
    facts: dict[str, Reply] = {"identifier": field.identifier, "attribute": field.name, "type": field.type}
    if field.type == TAG:
        facts["SEPARATOR"] = field.separator
    elif field.type == TEXT:
        facts["WEIGHT"] = number_text(field.weight)
    elif (vector := field.vector) is not None:
        facts.update(
            algorithm=vector.algorithm,
            data_type=vector.type,
            dim=vector.dimensions,
            distance_metric=vector.metric,
        )
        if vector.algorithm == HNSW:
            facts.update(M=vector.m, ef_construction=vector.ef_construction)
    return named_fields(**facts)
