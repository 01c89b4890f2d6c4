"""Secondary indexes on hashes and JSON documents (docs/architecture/search.md).

words        the arguments of the commands
schema       what FT.CREATE defines
terms        what a document contributes to an index
conditions   what a query asks of terms
query        parses a query
index        the B+-trees of one index
catalog      a database's indexes and aliases
upkeep       follows changed keys, and indexes existing ones
matching     finds the documents that meet a condition
results      the options and the reply of FT.SEARCH
"""
