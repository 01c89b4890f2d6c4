"""The replies of the FT commands.

content            reads the values of a document
results            FT.SEARCH
description        FT.INFO
aggregation        FT.AGGREGATE
"""
