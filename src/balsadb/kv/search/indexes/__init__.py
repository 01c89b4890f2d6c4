"""What an index stores.

schema             what FT.CREATE defines; `vector_format` for VECTOR fields
terms              what a document contributes to an index; `words` and `text` divide it into words
rows               reads those terms from a document
index              one index; `layout` lists its B+-trees, and `vector_writer` stores its vectors
segments           the postings of its words
catalog            a database's indexes and aliases
upkeep             follows changed keys, indexes existing ones, and compacts and converts indexes
write_limits       counts what that adds to a write
"""
