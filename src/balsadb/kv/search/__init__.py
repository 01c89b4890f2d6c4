"""Secondary indexes on hashes and JSON documents (docs/architecture/search.md).

What is stored:
    arguments          the arguments of the commands
    schema             what FT.CREATE defines; `vector_format` for VECTOR fields
    terms              what a document contributes to an index; `words` and `text` divide it into words
    rows               reads those terms from a document
    index              one index; `layout` lists its B+-trees, and `vector_writer` stores its vectors
    segments           the postings of its words
    catalog            a database's indexes and aliases
    upkeep             follows changed keys, indexes existing ones, and compacts and converts indexes
    write_limits       counts what that adds to a write

Queries:
    query              parses one, with `scanner`, `word_query`, `value_query`, `vector_query` and `options`
    conditions         what it asks of a document; `text_conditions` for words
    expansion          the indexed words that a word of a query stands for
    scoring            BM25 and the other scores
    vectors            the nearest vectors; `nearest` applies a filter to them
    matching           finds the documents: by their rows, or by `evaluation` with numpy (`numpy_import`)
    estimates          moves a long search to a read view before it has worked
    visibility         what is hidden from a caller, and what is not indexed yet

Replies:
    content            reads the values of a document
    results            FT.SEARCH
    description        FT.INFO
    aggregation        FT.AGGREGATE
"""
