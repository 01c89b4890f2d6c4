"""Searches by vectors. Only this package imports numpy, and a node imports it for its first such search.

distances      the arithmetic
blocks         what a node keeps in memory of a field's vectors
calibration    whether one bit for each dimension finds the nearest vectors
search         one query vector
"""
