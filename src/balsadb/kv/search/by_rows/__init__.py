"""Answers a query with words on a node that can't import numpy, exactly as `evaluation` would.

number_set    sets of document numbers
occurrences   the documents that have a word, and its positions in each
search        lists the candidates, and tests and scores each one's row
"""
