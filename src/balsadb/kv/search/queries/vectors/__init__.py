"""Searches by vectors. A node imports this package for its first such search.

Arithmetic:
    distances      exact distances, their bounds, and one-bit codes
    rounding       copies with one byte for each dimension
    codebook       gives each vector a code and a cluster
    calibration    how many codes must be compared, and how many candidates rescored

In a node's memory:
    block          the vectors with consecutive serial numbers
    directory      many blocks' vectors by document and by cluster
    layout         the blocks of one state, and which of their vectors count
    table          all of that for one field

For one search:
    loader         reads blocks from the index
    saved          keeps their codes across a restart
    preparation    brings a table up to date
    candidates     compares codes
    search         one query vector
"""
