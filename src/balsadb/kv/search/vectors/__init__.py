"""Searches by vectors. Only this package imports numpy, and a node imports it for its first such search.

distances      the arithmetic
table          what a node keeps in memory of a field's vectors
blocks         those vectors as one search sees them, and their loading
calibration    whether one bit for each dimension finds the nearest vectors
search         one query vector
"""
