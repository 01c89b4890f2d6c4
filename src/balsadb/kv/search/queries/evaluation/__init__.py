"""Answers a query with arrays of document numbers, so that only the results' rows are read.

Importing a module of this package imports numpy. No logged command uses it (rule S4).

    arrays        sets of documents with their scores
    entries       the documents that have tags, numbers or places
    segment_cache copies of the segments that are read often
    group         finds a term in many of those at once
    parts         stored segments, the tail and temporary segments in one form
    postings      the frequencies and positions of words
    scopes        the stored documents, or a batch of rows
    evaluator     the documents of a scope that meet a condition
    matches       stored documents that are listed only if their number and a page are not enough
    sorting       the first matches in the order of a field
    selection     all documents that a caller finds
"""
