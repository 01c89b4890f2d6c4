"""The reply of FT.INFO. Libraries rebuild a schema from it, some by position."""

from __future__ import annotations

from typing import Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import ENGLISH, TAG, TEXT, Field
from balsadb.kv.search.indexes.text import STOP_WORDS
from balsadb.kv.search.indexes.vector_format import HNSW
from balsadb.kv.search.replies.content import number_text
from balsadb.kv.search.replies.results import named_fields
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.protocol.reply import ByProtocol, MapReply, Reply

_BY_POSITION: Final = [
    "index_name",
    "index_options",
    "index_definition",
    "attributes",
    "num_docs",
    "max_doc_id",
    "num_terms",
    "num_records",
    "inverted_sz_mb",
    "vector_index_sz_mb",
    "total_inverted_index_blocks",
    "offset_vectors_sz_mb",
    "doc_table_size_mb",
    "sortable_values_size_mb",
    "key_table_size_mb",
    "records_per_doc_avg",
    "bytes_per_record_avg",
    "offsets_per_term_avg",
    "offset_bits_per_record_avg",
    "hash_indexing_failures",
    "indexing",
    "percent_indexed",
    "gc_stats",
    "cursor_stats",
    "stopwords_list",
]
"""The first fields, in the order in which node-redis 4 reads them."""
_NONE: Final = b"N/A"


def _zeros(names: str, zero: Reply) -> dict[str, Reply]:
    return dict.fromkeys(names.split(), zero)


_NOT_MEASURED: Final[dict[str, Reply]] = {
    **_zeros(
        "inverted_sz_mb vector_index_sz_mb offset_vectors_sz_mb doc_table_size_mb sortable_values_size_mb "
        "key_table_size_mb tag_overhead_sz_mb text_overhead_sz_mb geoshapes_sz_mb bytes_per_record_avg "
        "offsets_per_term_avg offset_bits_per_record_avg total_indexing_time",
        0.0,
    ),
    **_zeros("total_inverted_index_blocks number_of_uses cleaning", 0),
    "gc_stats": named_fields(
        **_zeros(
            "bytes_collected total_ms_run total_cycles average_cycle_time_ms last_run_time_ms "
            "gc_numeric_trees_missed gc_blocks_denied",
            0.0,
        )
    ),
    "cursor_stats": named_fields(**_zeros("global_idle global_total index_capacity index_total", 0)),
    "dialect_stats": named_fields(**_zeros("dialect_1 dialect_2 dialect_3 dialect_4", 0)),
    "field statistics": [],
}
"""Clients expect these. They describe Redis' own structures, or would differ between nodes (rule S4)."""


def describe(space: Keyspace, name: bytes, index: Index) -> Reply:
    """Return an index's definition, size and progress."""
    fields = _basics(name, index, len(space))
    if space.features.stack_replies:
        fields = {**fields, **_details(space, index), **_NOT_MEASURED}
        fields = {one: fields[one] for one in _BY_POSITION if one in fields} | fields

    def whole(attributes: list[Reply]) -> Reply:
        return named_fields(**{**fields, "attributes": attributes})

    described = [(_facts(field).pairs, [*field.flags]) for field in index.schema.fields]
    return ByProtocol(
        whole([[*[word for pair in pairs for word in pair], *flags] for pairs, flags in described]),
        whole([MapReply([*pairs, (b"flags", [*flags])]) for pairs, flags in described]),
    )


def _basics(name: bytes, index: Index, keys: int) -> dict[str, Reply]:
    """Return the fields of feature level 5, in its order. The database has `keys` keys."""
    schema = index.schema
    documents, failures, entries = index.counts
    is_done = index.unindexed is None
    definition: dict[str, Reply] = {
        "key_type": b"HASH" if schema.kind == HASH else b"JSON",
        "prefixes": [*schema.prefixes],
    }
    if schema.language != ENGLISH:
        definition["default_language"] = schema.language
    fields: dict[str, Reply] = {
        "index_name": name,
        "index_options": [],
        "index_definition": named_fields(**definition, default_score=1.0),
        "attributes": [],
        "num_docs": documents,
        "num_terms": index.words[1],
        "num_records": entries,
        "total_index_memory_sz_mb": index.size / 2**20,
        "hash_indexing_failures": failures,
        "indexing": int(not is_done),
        "percent_indexed": 1.0 if is_done else (documents + failures) / (keys + 1),
    }
    if schema.stop_words != STOP_WORDS:
        fields["stopwords_list"] = [*schema.stop_words]
    return fields


def _details(space: Keyspace, index: Index) -> dict[str, Reply]:
    documents, failures, entries = index.counts
    key, reason = _last_failure(space, index)
    errors: dict[str, Reply] = {
        "indexing failures": failures,
        "last indexing error": reason,
        "last indexing error key": key,
    }
    converted = index.conversion
    return {
        "max_doc_id": index.last_number,
        "records_per_doc_avg": entries / max(documents, 1),
        "Index Errors": named_fields(**errors),
        "tokenizer": index.tokenizer.name,
        "converting": int(converted is not None),
        "percent_converted": 1.0 if converted is None else converted,
    }


def _last_failure(space: Keyspace, index: Index) -> tuple[bytes, bytes]:
    """Return a key and why it could not be indexed. The reason too would tell what a hidden key holds."""
    failure = index.last_failure
    if failure is None:
        return _NONE, _NONE
    if space.caller is not None and not space.caller.may_use(failure[0], False):
        return _NONE, b"this user may not read the key"
    return failure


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
