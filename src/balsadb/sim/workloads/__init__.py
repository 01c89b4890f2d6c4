"""Workloads: the simulated clients."""
