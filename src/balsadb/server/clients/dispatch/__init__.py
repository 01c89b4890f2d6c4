"""Turns the commands of a connection into requests for the replica."""
