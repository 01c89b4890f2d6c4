"""FT.AGGREGATE and its cursors.

values         numbers, strings, lists and null
functions      what an expression can call
expressions    parses the expressions of APPLY and FILTER
reducers       what GROUPBY computes for each group
steps          the steps, each a generator of rows
pipeline       the arguments, and running the steps
packed_rows    the result in memory, and the reply
cursors        the rows that a client has yet to read
"""
