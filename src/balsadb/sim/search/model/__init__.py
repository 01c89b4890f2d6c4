"""Answers a search by looking at every document, as docs/search-reference.md describes it.

It shares no tokenizer, query parser or formula with `kv.search`. It knows the syntax that `search.queries`
draws, JSON paths that name a member of the root, and INT8 vectors with the metric L2.
"""
