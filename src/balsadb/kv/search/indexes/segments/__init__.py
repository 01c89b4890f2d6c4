"""The words of an index, as stored from feature level 6 on (docs/architecture/search.md).

texts        the words of one document, and their inversion into postings
runs         sorted postings, in chunks
vocabulary   the segments that each word occurs in
reader       what a search reads
writer       adds and removes texts, and seals, merges and deletes segments
legacy       the words of an index that was written below feature level 6
"""
