"""How a query is parsed, and finds its documents.

query              parses one, with `scanner`, `word_query`, `value_query`, `vector_query` and `options`
conditions         what it asks of a document; `text_conditions` for words
expansion          the indexed words that a word of a query stands for
scoring            BM25 and the other scores
vectors            the nearest vectors; `nearest` applies a filter to them
matching           finds the documents: by their rows, or by `evaluation` with numpy (`numpy_import`)
estimates          moves a long search to a read view before it has worked
visibility         what is hidden from a caller, and what is not indexed yet
"""
